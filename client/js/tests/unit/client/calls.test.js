import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { mayReceiveToken } from '../../../src/client/address.js';
import { Client } from '../../../src/orchestrator/index.js';
import { fakeNode, hangUp, json, problem, silence, text } from '../../support/servers.js';
import { BOUNDED, eventually, temporaryFolder } from '../../support/waiting.js';

const headers = (node, name) => node.requests.map((request) => request.headers[name]);

async function closedPort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return `127.0.0.1:${port}`;
}

describe('calls', BOUNDED, () => {
  it('a write goes from node to node with one idempotency key, and the next call starts at the last', async (t) => {
    const answers = [hangUp, silence, problem(503, 'NO_LEADER'), json({ taskId: 'task_1' })];
    const nodes = await Promise.all(answers.map((answer) => fakeNode(t, answer)));
    const client = new Client({
      url: [await closedPort(), ...nodes.map(({ url }) => url)],
      attemptTimeout: 2000,
    });
    assert.equal(await client.tasks.schedule({ name: 'a' }), 'task_1');
    assert.equal(new Set(nodes.flatMap((node) => headers(node, 'idempotency-key'))).size, 1);
    await client.tasks.schedule({ name: 'b' });
    assert.deepEqual(
      nodes.map((node) => new Set(headers(node, 'idempotency-key')).size),
      [1, 1, 1, 2],
    );
  });

  it('a read asks for the highest index that a write has returned', async (t) => {
    const node = await fakeNode(t, ...[9, 7, 30, 0].map((index) => json({}, { 'orc-index': index })));
    const { state } = new Client({ url: node.url });
    await state.set('a', 1);
    await state.set('a', 2);
    await state.get('a');
    await state.get('a');
    assert.deepEqual(headers(node, 'orc-min-index'), [undefined, undefined, '9', '9']);
  });

  it('a refusal is not repeated, and keeps its fields', async (t) => {
    const fields = {
      hint: 'fix it',
      requestId: 'req_1',
      executed: false,
      errors: [{ pointer: '/a', detail: 'bad' }],
    };
    const node = await fakeNode(t, problem(422, 'VALIDATION_FAILED', fields));
    const expected = { code: 'VALIDATION_FAILED', status: 422, retryable: false, ...fields };
    await assert.rejects(new Client({ url: node.url }).state.set('a', 1), {
      ...expected,
      message: 'why\n  /a: bad\n  hint: fix it',
    });
    assert.equal(node.requests.length, 1);
  });

  it('after a lost answer, a refusal does not claim that nothing happened', async (t) => {
    const { url } = await fakeNode(t, hangUp, problem(403, 'FORBIDDEN', { executed: false }));
    await assert.rejects(new Client({ url }).state.set('a', 1), { code: 'FORBIDDEN', executed: undefined });
  });

  it('a write with an unknown outcome names the key with which to repeat it', async (t) => {
    const node = await fakeNode(t, hangUp);
    const { state } = new Client({ url: node.url, timeout: 2000 });
    const [write, read] = await Promise.allSettled([state.set('a', 1), state.get('a')]);
    const key = headers(node, 'idempotency-key').find(Boolean);
    assert.match(write.reason.message, new RegExp(`may have taken effect: .* ${key}$`));
    assert.equal(write.reason.idempotencyKey, key);
    assert.doesNotMatch(read.reason.message, /taken effect/);
  });

  it('a message is repeated only if it certainly did not arrive', async (t) => {
    const node = await fakeNode(t, problem(503, 'NO_LEADER', { executed: false }), hangUp);
    const { components } = new Client({ url: [await closedPort(), node.url] });
    await assert.rejects(components.send('c', 'ping'), { code: 'UNREACHABLE', executed: undefined });
    assert.equal(node.requests.length, 2);
  });

  it('a burst of calls shares its connections, and a call can leave the queue', async (t) => {
    const node = await fakeNode(t, json({}));
    const client = new Client({ url: node.url, attemptTimeout: 30_000 });
    const burst = Array.from({ length: 200 }, () => client.status());
    const controller = new AbortController();
    const last = client.status({ signal: controller.signal });
    controller.abort();
    await assert.rejects(last, { name: 'AbortError' });
    await Promise.all(burst);
    assert.equal(node.requests.length, 200);
    assert.ok(new Set(node.requests.map(({ socket }) => socket)).size < 100);
  });

  it('a call ends at its deadline, or when its signal aborts', async (t) => {
    const unreachable = new Client({ url: await closedPort(), timeout: 200 });
    await assert.rejects(unreachable.status(), { code: 'UNREACHABLE', retryable: true, executed: false });

    const node = await fakeNode(t, silence);
    const controller = new AbortController();
    const call = new Client({ url: node.url }).status({ signal: controller.signal });
    await eventually(() => node.requests.length > 0);
    controller.abort();
    await assert.rejects(call, { name: 'AbortError' });
  });

  it('answers of other servers become errors that say so', async (t) => {
    const page = '<html><title>No\n route</title></html>';
    const { url } = await fakeNode(t, text(404, 'text/html', page), text(200, 'text/html', page));
    await assert.rejects(new Client({ url }).state.get('a'), { code: 'HTTP_404', detail: 'No route' });
    await assert.rejects(new Client({ url }).status(), { code: 'DECODE' });
  });

  it("a user's text stays text", async (t) => {
    const node = await fakeNode(t, json({ items: [] }));
    const client = new Client({ url: `${node.url}/orc/` });
    await client.state.get('../a?b#c');
    await client.events.page({ types: ['a&b', 'c'] });
    assert.deepEqual(
      node.requests.map(({ url }) => url),
      ['/orc/api/v1/state/keys/..%2Fa%3Fb%23c', '/orc/api/v1/events?types=a%26b%2Cc'],
    );
  });

  it('invalid arguments are refused before anything is sent', async (t) => {
    const node = await fakeNode(t, json({}));
    const { state, runs } = new Client({ url: node.url });
    const calls = [
      state.get('..'),
      runs.get(),
      state.set('a', 1n),
      state.set('a'),
      state.set('a', 1, { idempotencyKey: 'a\r\nb' }),
    ];
    await Promise.all(calls.map((call) => assert.rejects(call, { code: 'USAGE', executed: false })));
    assert.equal(node.requests.length, 0);
    for (const options of [
      { url: '' },
      { url: 'ftp://a' },
      { url: 'a:1?b' },
      { url: 'u:p@a' },
      { token: 'a b' },
      { timeout: 0 },
    ]) {
      assert.throws(() => new Client(options), { code: 'USAGE' });
    }
  });
});

describe('tokens', BOUNDED, () => {
  it('a token goes only to https or to the loopback interface', async (t) => {
    const safe = ['https://a.test', 'http://localhost:1', 'http://127.0.0.2', 'http://[::1]'];
    const unsafe = ['http://a.test', 'http://127.0.0.1.a.test', 'http://localhost.a.test'];
    assert.deepEqual([...safe, ...unsafe].filter(mayReceiveToken), safe);

    const node = await fakeNode(t, problem(401, 'UNAUTHENTICATED'));
    // Another spelling of the same server, which the client does not recognize as this machine.
    const client = new Client({ url: node.url.replace('127.0.0.1', '0.0.0.0'), token: 'orct_a' });
    await assert.rejects(client.status(), { code: 'UNAUTHENTICATED', hint: /use https/ });
    assert.deepEqual(headers(node, 'authorization'), [undefined]);
  });

  it('a token file is read again after a 401', async (t) => {
    const tokenFile = join(temporaryFolder(t), 'token');
    const refuse = problem(401, 'UNAUTHENTICATED');
    const node = await fakeNode(t, refuse, refuse, json({}));
    const client = new Client({ url: node.url, tokenFile });
    await assert.rejects(client.status(), { code: 'USAGE', message: /cannot be read/ });
    writeFileSync(tokenFile, '\ufefforct_old\n');
    await assert.rejects(client.status(), { code: 'UNAUTHENTICATED' });
    writeFileSync(tokenFile, 'orct_new');
    await client.status();
    assert.deepEqual(headers(node, 'authorization'), [
      'Bearer orct_old',
      'Bearer orct_old',
      'Bearer orct_new',
    ]);
  });
});
