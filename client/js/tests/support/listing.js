// Runs a file of tests/listings unchanged, while the leader of the cluster is killed.

import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { SystemOrchestrator } from '../../src/orchestrator/index.js';
import { eventually, PACKAGE, temporaryFolder } from './waiting.js';

export const LISTINGS = join(PACKAGE, 'tests/listings');

export class Stage {
  /** What the listing has printed. */
  lines = [];
  warnings = [];
  #t;
  #cluster;
  #name;

  /** The addresses begin with the leader, so that the calls, streams and sessions of a listing go there. */
  static async prepare(t, cluster, name) {
    const stage = new Stage();
    [stage.#t, stage.#cluster, stage.#name] = [t, cluster, name];
    stage.leader = await cluster.leader();
    process.env.ORC_ADDR = stage.leader.url.join(',');
    t.mock.method(console, 'warn', (text) => stage.warnings.push(text));
    // An orchestrator that a failing listing leaves running would keep the process alive.
    const { mock } = t.mock.method(SystemOrchestrator.prototype, 'initialize');
    t.after(() => Promise.all(mock.calls.map((call) => call.this.shutdown())));
    return stage;
  }

  async start(orchestrator = new SystemOrchestrator()) {
    await orchestrator.initialize();
    return orchestrator;
  }

  /** Imports the listing with its free variables, and returns the constants that it declares. */
  async run(variables = {}) {
    const listing = readFileSync(join(LISTINGS, this.#name), 'utf8');
    const constants = Array.from(listing.matchAll(/^const (\w+)/gm), ([, name]) => name);
    const folder = temporaryFolder(this.#t);
    symlinkSync(join(PACKAGE, 'src'), join(folder, 'src'));
    globalThis.listingVariables = { ...variables, console: { log: (line) => this.lines.push(line) } };
    const header = `const { ${Object.keys(globalThis.listingVariables)} } = globalThis.listingVariables;`;
    writeFileSync(join(folder, 'listing.mjs'), `${header}\n${listing}\nexport { ${constants} };\n`);
    return import(pathToFileURL(join(folder, 'listing.mjs')));
  }

  /** Kills the leader as soon as `action` has sent its `nth` write, whose outcome is then unknown. */
  async killingLeader(action, nth = 1) {
    let writes = 0;
    const onRequest = ({ request }) => {
      if (request.method !== 'GET' && ++writes === nth) process.kill(this.leader.pid, 'SIGKILL');
    };
    subscribe('http.client.request.start', onRequest);
    const result = await action().finally(() => unsubscribe('http.client.request.start', onRequest));
    assert.ok(writes >= nth, 'the leader was killed');
    return result;
  }

  killLeader() {
    return this.#cluster.kill(this.leader);
  }

  /** Waits until the listing has printed exactly these lines. */
  async expectLines(...lines) {
    await eventually(() => this.lines.length >= lines.length).catch((cause) => {
      const printed = JSON.stringify({ lines: this.lines, warnings: this.warnings });
      throw new Error(`the listing has printed only ${printed}`, { cause });
    });
    assert.deepEqual(this.lines, lines);
  }
}
