import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Client } from '../../../src/orchestrator/index.js';
import { fakeNode, json } from '../../support/servers.js';

describe('a mistake in an argument', () => {
  it('an address in place of the options does not select the default cluster', () => {
    for (const address of ['node:1', ['node:1'], new URL('http://node:1')])
      assert.throws(() => new Client(address), { code: 'USAGE', message: /{ url }/ });
  });

  it('withToken without a token does not fall back to the token of the process', () => {
    assert.throws(() => new Client({ url: 'node:1' }).withToken(undefined), { code: 'USAGE' });
  });

  it('a timeout as text is not reported as an unreachable node', async (t) => {
    const { url, requests } = await fakeNode(t, json({ status: 'completed' }));
    const { components, tasks } = new Client({ url });
    const error = { code: 'USAGE', message: /`timeout` is "5s"/ };
    await assert.rejects(components.send('a', 'ping', null, { timeout: '5s' }), error);
    await assert.rejects(tasks.wait('a', { timeout: '5s' }), error);
    assert.equal(requests.length, 0);
  });
});
