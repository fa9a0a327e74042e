import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { Cluster } from '../support/cluster.js';
import { fakeNode, hangUp, listen } from '../support/servers.js';
import { BOUNDED, PACKAGE } from '../support/waiting.js';

const PAGE = '/tests/support/page.js';
const { build } = await import('esbuild').catch(() => ({}));
const skip =
  (spawnSync('chromium', ['--version']).error && 'chromium is not installed') ||
  (!build && 'esbuild is not installed (npm ci)');
if (skip && process.env.CI === 'true') assert.fail(`${skip}, and CI must not skip tests`);

/** Serves a page that runs `script`, and the sources. The server emits what the page reports. */
function pageServer(script) {
  const server = createServer(async (request, response) => {
    const { pathname } = new URL(request.url, 'http://localhost');
    const send = (type, body) => response.writeHead(200, { 'content-type': type }).end(body);
    if (pathname === '/')
      return send(
        'text/html',
        `<script type="module" src="${PAGE}" onerror="fetch('/report', { method: 'POST', body: '{}' })"></script>`,
      );
    if (pathname === PAGE) return send('text/javascript', script);
    if (pathname.startsWith('/src/')) return send('text/javascript', readFileSync(join(PACKAGE, pathname)));
    if (pathname === '/report') server.emit('report', await json(request));
    response.writeHead(204).end();
  });
  return server;
}

function openBrowser(t, url) {
  const profile = mkdtempSync(join(tmpdir(), 'orc-js-'));
  const flags = [
    '--headless',
    '--no-sandbox',
    '--disable-gpu',
    '--no-first-run',
    `--user-data-dir=${profile}`,
  ];
  // The browser must reach nothing but the servers of this test.
  const offline = [
    '--disable-background-networking',
    '--no-proxy-server',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  ];
  const browser = spawn('chromium', [...flags, ...offline, url], { stdio: 'ignore', detached: true });
  t.after(async () => {
    process.kill(-browser.pid, 'SIGKILL');
    await once(browser, 'close');
    rmSync(profile, { recursive: true, force: true, maxRetries: 10 });
  });
}

describe('in a browser', { ...BOUNDED, skip }, () => {
  const scripts = {
    'the modules run as they are': () => readFileSync(join(PACKAGE, PAGE)),
    async 'a bundle runs'() {
      const { outputFiles, warnings } = await build({
        entryPoints: [join(PACKAGE, PAGE)],
        bundle: true,
        minify: true,
        write: false,
      });
      assert.deepEqual(warnings, []);
      return outputFiles[0].text;
    },
  };

  for (const [name, script] of Object.entries(scripts)) {
    it(name, { timeout: 120_000 }, async (t) => {
      const server = pageServer(await script());
      const origin = (await listen(t, server)).url;
      const cluster = new Cluster();
      t.after(() => cluster.stop());
      await cluster.start(1, ['--no-worker', '--browser-origins', origin]);
      const broken = await fakeNode(t, hangUp);
      openBrowser(t, `${origin}/?url=${broken.url},${cluster.url}`);

      const [report] = await once(server, 'report');
      assert.deepEqual(report, {
        result: 42,
        log: ['doubling'],
        cancel: ['CANCELLED', 'cancelled'],
        outputs: { stepCount: 1 },
        reply: 'hi!',
        mail: 'kept',
        queued: [],
        value: 'é',
        conflict: 'STATE_VERSION_CONFLICT',
      });
    });
  }
});
