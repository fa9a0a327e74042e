import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Client, Worker } from '../../../src/orchestrator/index.js';
import { fakeCluster } from '../../support/fake-cluster.js';
import { BOUNDED, eventually, holding } from '../../support/waiting.js';

const ATTEMPT = { taskId: 'task_1', token: 5 };

/** A cluster whose leader `b` has the session of a worker with one running attempt. */
async function start(t, clientOptions) {
  const cluster = await fakeCluster(t, 'b');
  const [hold, warnings] = [holding(), []];
  const options = { id: 'w', drainTimeout: 60_000, onWarning: (text) => warnings.push(text) };
  const worker = new Worker(new Client({ url: cluster.url, ...clientOptions }), options);
  await worker.task('hold', hold.handler).start();
  const sessions = () => cluster.nodes.flatMap((node) => node.sessions);
  const [session] = sessions();
  session.send('task', { ...ATTEMPT, action: 'hold', deadline: Date.now() + 600_000 });
  await eventually(() => hold.started.length === 1);
  const elect = (leader) => {
    cluster.leader = leader;
    session.send('not_leader');
  };
  const [a, b, c] = cluster.nodes;
  const end = async () => {
    for (const each of sessions()) each.send('bye', { reason: 'drained' });
    await worker.stop();
    assert.deepEqual(warnings, []);
  };
  return { cluster, a, b, c, worker, session, hold, elect, end };
}

/** Makes the worker search until the node has had two more probes. The first search has then had its effect. */
async function searchTwice(session, node) {
  const count = node.probes.length;
  await eventually(() => {
    session.send('not_leader');
    return node.probes.length >= count + 2;
  });
}

function scenario(name, play, clientOptions) {
  it(name, async (t) => {
    const stage = await start(t, clientOptions);
    await play(stage, t).finally(stage.end);
  });
}

describe('a worker with several addresses', { ...BOUNDED, concurrency: 2 }, () => {
  scenario('keeps its attempt while a proxy refuses it', async ({ b, c, session }) => {
    b.refusesSessions = 403;
    session.cut();
    assert.deepEqual((await c.session()).hello.held, [ATTEMPT]);
    assert.equal(b.refusedCount, 1);
  });

  scenario('keeps its attempt while its token has expired', async ({ b, c, session }) => {
    b.refusesSessions = 401;
    b.problem = JSON.stringify({ status: 401, code: 'UNAUTHENTICATED', detail: 'expired', retryable: false });
    session.cut();
    assert.deepEqual((await c.session()).hello.held, [ATTEMPT]);
  });

  scenario('starts at the leader, and moves to the next one with its attempt', async (stage) => {
    const { a, b, c, session, hold, elect } = stage;
    assert.deepEqual([b.sessions.length, session.query], [1, '?follow=leader']);
    elect('a');
    const next = await a.session();
    assert.deepEqual([next.query, next.hello.held], ['?resume=b1&follow=leader', [ATTEMPT]]);
    hold.release();
    await next.message('complete');
    assert.deepEqual([session.isClosed, hold.reasons, c.sessions], [true, [], []]);
  });

  scenario('searches until there is a leader', async ({ cluster, a, elect }) => {
    elect(undefined);
    await eventually(() => a.probes.length >= 3);
    cluster.leader = 'a';
    await a.session();
  });

  scenario('searches after its session has ended', async ({ cluster, a, c, session }) => {
    cluster.leader = 'a';
    session.cut();
    assert.deepEqual([(await a.session()).query, c.sessions], ['?resume=b1&follow=leader', []]);
  });

  scenario('stays if its own node is the leader', async ({ b, session }) => {
    await searchTwice(session, b);
    assert.equal(session.isClosed, false);
  });

  const bonds = {
    'with message handlers': (worker) => worker.onMessage('note', () => {}),
    'that is draining': (worker) => void worker.stop(),
  };
  for (const [name, bind] of Object.entries(bonds)) {
    scenario(`${name} leaves only a node that is not ready`, async ({ a, b, worker, session, elect }) => {
      bind(worker);
      elect('a');
      await searchTwice(session, b);
      assert.equal(session.isClosed, false);
      b.readiness = 503;
      elect('a');
      await a.session();
    });
  }

  scenario('does not repeat a failed move while its node is ready', async ({ a, b, c, elect }) => {
    a.refusesSessions = true;
    elect('a');
    const next = await b.session(1);
    await searchTwice(next, b);
    assert.deepEqual([a.refusedCount, next.isClosed, c.sessions], [1, false, []]);
    a.refusesSessions = false;
    b.readiness = 503;
    await a.session();
  });

  scenario('leaves a frozen leader only when there is another', async ({ cluster, a, b, c }) => {
    b.isFrozen = true;
    await eventually(() => a.probes.length >= 3);
    assert.deepEqual([a.sessions, c.sessions], [[], []]);
    cluster.leader = 'a';
    assert.deepEqual((await a.session()).hello.held, [ATTEMPT]);
  });

  scenario('does not search while an idle leader answers pings', async ({ b, session }) => {
    await eventually(() => session.pingCount >= 2);
    assert.equal(b.probes.length, 1);
  });

  scenario(
    'takes the addresses in turn with followLeader: false',
    async ({ cluster, a, b, session }) => {
      session.cut();
      const queries = [a.sessions[0].query, (await b.session()).query];
      assert.deepEqual([queries, cluster.nodes.flatMap((node) => node.probes)], [['', '?resume=a1'], []]);
    },
    { followLeader: false },
  );
});
