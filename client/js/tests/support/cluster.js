import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { after, before } from 'node:test';
import { Client, SystemOrchestrator, Worker } from '../../src/orchestrator/index.js';
import { findProgram } from '../../src/platform/program.js';
import { eventually } from './waiting.js';

/** Real nodes under `orc dev`, which starts killed nodes again. */
export class Cluster {
  /** The current process and the address of each node, by id. */
  nodes = new Map();
  banner = '';
  /** Below the ports of outgoing connections. `orc dev` skips ports that are busy. */
  port = 10_000 + Math.floor(Math.random() * 20_000);
  #child;

  async start(nodeCount, flags) {
    const delay = flags.includes('--restart-delay') ? [] : ['--restart-delay', '1s'];
    const options = ['--ephemeral', '--nodes', nodeCount, '--port', this.port, ...delay, ...flags];
    this.#child = spawn(findProgram(), ['dev', ...options], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    process.once('exit', () => this.#child.kill());
    await once(this.#child, 'spawn');
    this.#child.stderr.on('data', (text) => {
      this.banner += text;
    });
    this.#child.stdout.on('data', (text) => {
      for (const [, id, pid, url] of `${text}`.matchAll(/^(node-\d+) pid (\d+) (\S+)/gm)) {
        this.nodes.set(id, { pid: Number(pid), url });
      }
    });
    await eventually(() => this.#child.exitCode !== null || this.banner.includes('Try:'));
    if (this.#child.exitCode !== null) throw new Error(`orc dev ended: ${this.banner}`);
    this.url = Array.from(this.nodes.values(), (node) => node.url);
    this.client = new Client({ url: this.url });
  }

  async stop() {
    if (this.#child.kill()) await once(this.#child, 'close');
  }

  /** Waits until all nodes are up. Returns the leader, and all addresses with the leader's first. */
  async leader() {
    const id = await eventually(async () => {
      const { leader, nodes } = await this.client.request('GET', '/cluster');
      return nodes.every(({ role }) => role === 'leader' || role === 'follower') && leader;
    });
    const { pid, url } = this.nodes.get(id);
    return { id, pid, url: [url, ...this.url.filter((other) => other !== url)] };
  }

  /** Kills a node, and waits until its connections are closed. */
  async kill({ pid }) {
    process.kill(pid, 'SIGKILL');
    await eventually(() => !isRunning(pid));
  }

  /** With access on: the administrator's client, and one that has only this role. */
  async clients(role) {
    const exported = (name) => new RegExp(`export ${name}='?([^'\\n]+)`).exec(this.banner)[1];
    const options = {
      url: exported('ORC_ADDR'),
      tokenFile: exported('ORC_TOKEN_FILE'),
      ca: exported('ORC_CA'),
    };
    const admin = new Client(options);
    const body = { name: role, roles: [role] };
    const { token } = await admin.request('POST', '/access/tokens', { body, once: true });
    return { admin, limited: admin.withToken(token), options };
  }

  /** A running orchestrator that is shut down after the test. Its warnings are in `warnings`. */
  async orchestrator(t, config) {
    const warnings = [];
    const orchestrator = new SystemOrchestrator({
      url: this.url,
      onWarning: (text) => warnings.push(text),
      ...config,
    });
    t.after(() => orchestrator.shutdown());
    await orchestrator.initialize();
    return Object.assign(orchestrator, { warnings });
  }

  /** A worker that is stopped after the test. Tests that expect it to fail assert that themselves. */
  worker(t, options, client = this.client) {
    const worker = new Worker(client, { onWarning() {}, ...options });
    t.after(() => worker.stop().catch(() => {}));
    return worker;
  }
}

/** Gives the enclosing suite a cluster. */
export function useCluster(nodeCount, ...flags) {
  const cluster = new Cluster();
  before(() => cluster.start(nodeCount, flags));
  after(() => cluster.stop());
  return cluster;
}

export function isRunning(pid) {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
