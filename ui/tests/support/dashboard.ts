// A real cluster and a real browser for the tests of a file.

import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest';
import { Client } from '../../../client/js/src/orchestrator/index.js';
import { Cluster } from '../../../client/js/tests/support/cluster.js';
import { eventually } from '../../../client/js/tests/support/waiting.js';

/** The longest wait for an element. It allows for a debug build on a busy machine. */
const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

export const PHONE = { viewport: { width: 390, height: 844 }, isMobile: true, hasTouch: true };

interface OpenOptions extends BrowserContextOptions {
  /** The address of the node that serves the page. Default: the first node. */
  node?: string;
  /** Signs in with this token. */
  token?: string;
}

export class Dashboard {
  /** A client of the JavaScript library, as an admin if access is on. */
  client!: Client;
  urls: string[] = [];
  /** Further addresses that pages may call, such as that of a provider. */
  otherUrls: string[] = [];
  /** The file with the cluster's authority, if access is on. */
  ca?: string;
  #browser?: Browser;

  constructor(readonly cluster = new Cluster()) {}

  /** @param flags Options of `orc dev`, whose built-in worker runs `echo`, `sleep` and `run`. */
  async start(nodeCount: number, flags: string[]): Promise<void> {
    const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
    // Without this flag, Chromium emulates a missing GPU, which is slower than drawing without one.
    this.#browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
    await this.cluster.start(nodeCount, flags);
    const exported = (name: string) =>
      new RegExp(`export ${name}='?([^'\\n]+)`).exec(this.cluster.banner)?.[1];
    const [tokenFile, ca] = [exported('ORC_TOKEN_FILE'), exported('ORC_CA')];
    this.urls = this.cluster.url.map((url: string) => (ca ? url.replace('http:', 'https:') : url));
    this.ca = ca;
    this.client = new Client({ url: this.urls, tokenFile, ca });
    this.cluster.client = this.client;
    await eventually(async () => (await this.call('GET', '/cluster')).nodes.length === nodeCount);
    await this.cluster.leader();
  }

  async stop(): Promise<void> {
    await this.#browser?.close();
    await this.cluster.stop();
  }

  /** Calls the API: `call('PUT', '/state/keys/a', { value: 1 })`. */
  call(method: string, path: string, body?: unknown, headers?: Record<string, string>) {
    return this.client.request(method, path, { body, headers });
  }

  /** Without the option `wait`, the client abandons the poll after 5 s, and can miss a task in its answer. */
  poll(component: string) {
    const wait = 25_000;
    return this.client.request('POST', `/components/${component}/poll`, { body: { wait }, wait });
  }

  /** Stores a workflow that is written in YAML. */
  apply(yaml: string) {
    return this.call('POST', '/workflows', yaml, { 'content-type': 'application/yaml' });
  }

  /** Starts a run, and waits until it has the given status. Returns its id. */
  async run(request: object, status?: string): Promise<string> {
    const { runId } = await this.call('POST', '/runs', request);
    if (status) await eventually(async () => (await this.statusOf(runId)) === status);
    return runId;
  }

  async statusOf(runId: string): Promise<string> {
    return (await this.call('GET', `/runs/${runId}`)).status;
  }

  /** Creates a token: `token({ name: 'ann', roles: ['viewer'] })`. */
  async token(request: object): Promise<string> {
    return (await this.call('POST', '/access/tokens', request)).token;
  }

  /**
   * Opens a path under `/ui/` in a new browser profile. The test fails if the page throws, breaks its content
   * security policy, opens a script dialog, or requests anything from outside the cluster.
   */
  async open(path: string, { node = this.urls[0], token, ...options }: OpenOptions = {}): Promise<Page> {
    const context = await (this.#browser as Browser).newContext({
      viewport: { width: 1440, height: 900 },
      // The nodes' certificates come from the cluster's own authority.
      ignoreHTTPSErrors: true,
      ...options,
    });
    context.setDefaultTimeout(PATIENCE_MS);
    const page = await context.newPage();
    const faults = watchForFaults(page, [...this.urls, ...this.otherUrls]);
    onTestFinished(async () => {
      await context.close();
      expect(faults).toEqual([]);
    });
    await page.goto(new URL(path, `${node}/ui/`).href);
    if (token) {
      await page.getByLabel('Token').fill(token);
      await page.getByTestId('sign-in').click();
      await page.getByRole('navigation', { name: 'Views' }).waitFor();
    }
    return page;
  }
}

/** Gives the enclosing file or suite a cluster. */
export function useDashboard(nodeCount = 3, ...flags: string[]): Dashboard {
  const dashboard = new Dashboard();
  beforeAll(() => dashboard.start(nodeCount, flags));
  afterAll(() => dashboard.stop());
  return dashboard;
}

function watchForFaults(page: Page, urls: string[]): string[] {
  const faults: string[] = [];
  page.on('pageerror', (error) => faults.push(error.stack ?? error.message));
  page.on(
    'dialog',
    (dialog) => faults.push(`a script opened a dialog: ${dialog.message()}`) && dialog.dismiss(),
  );
  page.on('console', (message) => {
    if (/Content Security Policy|Trusted/i.test(message.text())) faults.push(message.text());
  });
  page.on('request', (request) => {
    const { host } = new URL(request.url().replace(/^blob:/, ''));
    if (!urls.some((url) => new URL(url).host === host))
      faults.push(`a request left the cluster: ${request.url()}`);
  });
  return faults;
}
