import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Client } from '../../../src/orchestrator/index.js';
import { fakeNode, json } from '../../support/servers.js';
import { BOUNDED, eventually } from '../../support/waiting.js';

describe('waits that share a call', BOUNDED, () => {
  it('each keeps its own timeout and signal, and the last one closes the call', async (t) => {
    const isRead = ({ url }) => url.endsWith('timeout=0');
    const queued = json({ id: 'task_9', status: 'queued' });
    const node = await fakeNode(t, (response, request) => isRead(request) && queued(response));
    const { tasks } = new Client({ url: node.url, timeout: 600_000, attemptTimeout: 600_000 });
    const life = new AbortController();
    const waits = Array.from({ length: 10 }, (_, n) => tasks.wait(`task_${n}`, { signal: life.signal }));
    await assert.rejects(tasks.wait('task_9', { timeout: 10 }), { code: 'DEADLINE_EXCEEDED' });
    const shared = await eventually(() => node.requests.find(({ method }) => method === 'POST'));
    life.abort();
    await Promise.all(waits.map((wait) => assert.rejects(wait, { name: 'AbortError' })));
    await eventually(() => shared.socket.destroyed);
  });
});

describe('waits for replies', BOUNDED, () => {
  it('600 messages leave connections for other clients, and do not delay other calls', async (t) => {
    const held = [];
    const reply = json({ payload: 'ok', items: [] });
    let receive = (response) => held.push(response);
    const node = await fakeNode(t, (response, { method }) => (method === 'GET' ? reply : receive)(response));
    const { components } = new Client({ url: node.url, attemptTimeout: 600_000 });
    const replies = Array.from({ length: 600 }, () => components.send('a', 'b', null, { timeout: 600_000 }));
    await eventually(() => held.length >= 256);
    assert.deepEqual(await components.list(), []);
    assert.equal(held.length, 256);
    receive = reply;
    held.forEach(reply);
    assert.deepEqual(await Promise.all(replies), Array(600).fill('ok'));
  });
});
