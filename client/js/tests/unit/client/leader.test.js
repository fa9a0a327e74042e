import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { transportOf } from '../../../src/client/client.js';
import { LeaderFinder } from '../../../src/client/leader.js';
import { Client } from '../../../src/orchestrator/index.js';
import { fakeCluster } from '../../support/fake-cluster.js';
import { BOUNDED, eventually, run } from '../../support/waiting.js';

/** Calls until a call reaches the node. */
const reach = (client, node) => eventually(() => client.status().then(() => node.calls.length > 0));

describe('a client with several addresses', BOUNDED, () => {
  it('finds the leader without a token, and without waiting for a frozen node', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    nodes[1].isFrozen = true;
    const client = new Client({ url, token: 'secret' });
    await reach(client, nodes[2]);
    assert.equal(nodes[2].calls[0].headers.authorization, 'Bearer secret');
    assert.equal(nodes[2].probes[0].headers.authorization, undefined);
    assert.equal(nodes[1].calls.length, 0);
  });

  it('ignores a leader that is not ready', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    nodes[2].readiness = 503;
    const { leader } = await transportOf(new Client({ url })).finder.find(t.signal);
    assert.equal(leader, undefined);
  });

  it('stays with the leader when an older call to a follower ends', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    const client = new Client({ url });
    const older = client.request('GET', '/held');
    const held = await eventually(() => nodes[0].calls[0]);
    await reach(client, nodes[2]);
    held.answer();
    await older;
    await client.status();
    assert.equal(nodes[2].calls.length, 2);
  });

  it('shares the leader with the clients of its other tokens', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    const client = new Client({ url });
    await reach(client.withToken('other'), nodes[2]);
    await client.status();
    assert.equal(nodes[2].calls.length, 2);
  });

  it('searches less often while the same leader is reported', async (t) => {
    let now = 0;
    const times = [];
    t.mock.method(performance, 'now', () => now);
    const http = async () => {
      times.push(now / 1000);
      throw new Error('refused');
    };
    const finder = new LeaderFinder(['http://node'], async () => http, assert.fail);
    for (; now < 100_000; now += 500) {
      const headers = { 'orc-node': 'a', 'orc-leader': now < 95_000 ? 'b' : 'c' };
      finder.notice({ header: (name) => headers[name] });
      await new Promise(setImmediate);
    }
    assert.deepEqual(times, [0, 1, 3, 7, 15, 31, 61, 91, 95, 96, 98]);
  });

  it('is not kept alive by a search', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    nodes[2].isFrozen = true;
    // Without its time limit, a search that held the process would never end.
    const program = `
      import { Client } from './src/orchestrator/index.js';
      const real = setTimeout;
      globalThis.setTimeout = (react, delay) => real(react, delay === 500 ? 1e9 : delay);
      await new Client({ url: '${url}' }).status();`;
    const { stderr } = await run(process.execPath, ['--input-type=module', '-e', program], {
      timeout: 30_000,
    });
    assert.equal(stderr, '');
  });

  it('does not search with followLeader: false, or with one address', async (t) => {
    const { url, nodes } = await fakeCluster(t, 'c');
    for (const client of [new Client({ url, followLeader: false }), new Client({ url: url[0] })]) {
      for (let count = 0; count < 5; count++) await client.status();
    }
    assert.deepEqual([nodes[0].calls.length, nodes.flatMap((node) => node.probes)], [10, []]);
  });
});
