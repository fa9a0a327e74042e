// Nodes with access on, each on a loopback address of its own. Browsers treat them as different sites.

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cluster } from '../../../client/js/tests/support/cluster.js';
import { eventually } from '../../../client/js/tests/support/waiting.js';

const ORC = process.env.ORC_BIN ?? 'orc';

/** Unlike `orc dev`, this cluster has no worker and does not restart killed nodes. */
export class SeparateHosts extends Cluster {
  #folder = mkdtempSync(join(tmpdir(), 'orc-ui-'));
  #children: ChildProcess[] = [];

  async start(nodeCount: number): Promise<void> {
    const file = (name: string) => join(this.#folder, name);
    const orc = (...words: string[]) => execFileSync(ORC, words, { encoding: 'utf8', stdio: 'pipe' });
    orc('cluster', 'key', 'new', file('cluster.pem'));
    const { port } = this;
    for (let id = 1; id <= nodeCount; id++) {
      const host = `127.0.0.${id + 1}`;
      const child = spawn(
        ORC,
        [
          ...['server', `--node-id=${id}`, `--data-dir=${file(`node-${id}`)}`],
          ...[`--listen=${host}:${port}`, `--peer-listen=${host}:${port + 1}`],
          ...['--access=on', `--cluster-key=${file('cluster.pem')}`],
          id === 1 ? '--bootstrap' : `--join=127.0.0.2:${port + 1}`,
        ],
        { stdio: 'ignore' },
      );
      process.once('exit', () => child.kill('SIGKILL'));
      this.#children.push(child);
      this.nodes.set(`node-${id}`, { pid: child.pid, url: `https://${host}:${port}` });
    }
    const create = ['--local', file('node-1'), 'token', 'create', 'admin', '--role', 'admin', '-o', 'json'];
    writeFileSync(file('admin.token'), await eventually(() => JSON.parse(orc(...create)).token));
    const [authority] = /-----BEGIN CERT.+?END CERTIFICATE-----/s.exec(
      readFileSync(file('cluster.pem'), 'utf8'),
    );
    writeFileSync(file('ca.pem'), authority);
    this.banner = `export ORC_TOKEN_FILE=${file('admin.token')}\nexport ORC_CA=${file('ca.pem')}`;
    this.url = Array.from(this.nodes.values(), (node) => node.url);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => child.kill('SIGKILL') && once(child, 'exit')));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
