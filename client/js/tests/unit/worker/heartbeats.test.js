import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Heartbeats } from '../../../src/worker/heartbeats.js';
import { eventually } from '../../support/waiting.js';

describe('the heartbeats of an attempt', () => {
  function heartbeatsFor(t, timeout) {
    const sent = [];
    const heartbeats = new Heartbeats({ send: (message) => sent.push(message) }, { token: 7 }, timeout);
    t.after(() => heartbeats.cancel());
    return { heartbeats, sent };
  }

  it('many calls do not flood the node', (t) => {
    const { heartbeats, sent } = heartbeatsFor(t, 3_600_000);
    for (let count = 0; count < 1000; count++) heartbeats.request();
    assert.deepEqual(sent, [{ type: 'heartbeat', attempts: [{ token: 7 }] }]);
  });

  it('a call soon after another is not lost', async (t) => {
    const { heartbeats, sent } = heartbeatsFor(t, 1000);
    heartbeats.request();
    heartbeats.request();
    await eventually(() => sent.length === 2);
  });
});
