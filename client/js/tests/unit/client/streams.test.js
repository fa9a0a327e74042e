import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { describe, it } from 'node:test';
import { StreamParser } from '../../../src/client/stream.js';
import { Client } from '../../../src/orchestrator/index.js';
import { acceptUpgrade } from '../../../src/platform/websocket.js';
import { fakeNode, json, problem, text } from '../../support/servers.js';
import { BOUNDED, eventually, take } from '../../support/waiting.js';

const event = (seq) => `id: ${seq}\ndata: {"seq":${seq}}\n\n`;
const stream = (...parts) => text(200, 'text/event-stream', parts.join(''));

describe('event streams', BOUNDED, () => {
  it('the parser takes its input split at any byte', () => {
    const bytes = Buffer.from('retry: 2\n\n: note\r\nid:7\r\nevent: é\r\ndata: 🙂\r\ndata:  b\r\n\r\n');
    for (let cut = 0; cut <= bytes.length; cut++) {
      const parser = new StreamParser();
      const messages = [...parser.push(bytes.subarray(0, cut)), ...parser.push(bytes.subarray(cut))];
      assert.deepEqual(messages, [{ id: '7', event: 'é', data: '🙂\n b' }]);
    }
  });

  it('a stream resumes after its last event or heartbeat, and drops duplicates and halves', async (t) => {
    const node = await fakeNode(
      t,
      stream(event(1), 'id: 2\ndata: {"se'),
      problem(503, 'NOT_READY'),
      stream(event(1), event(2), ': heartbeat\nid: 8\n\n'),
      stream(event(9)),
    );
    const events = await take(await new Client({ url: node.url }).events.stream({ since: 0 }), 3);
    assert.deepEqual(
      events.map(({ seq }) => seq),
      [1, 2, 9],
    );
    assert.deepEqual(
      node.requests.map(({ headers }) => headers['last-event-id']),
      ['0', '1', '1', '8'],
    );
  });

  it('a gap or a refusal ends a stream with an error', async (t) => {
    const { url } = await fakeNode(
      t,
      stream('event: reset\ndata: {"firstSeq":50}\n\n'),
      problem(403, 'FORBIDDEN'),
    );
    const read = async () => take(await new Client({ url }).events.stream({ since: 0 }));
    await assert.rejects(read, { code: 'EVENTS_COMPACTED', firstSeq: 50 });
    await assert.rejects(read, { code: 'FORBIDDEN' });
  });

  it('a stream ends at another cluster, even before its first read', async (t) => {
    const of = (cluster, seq) => text(200, 'text/event-stream', event(seq), { 'orc-cluster': cluster });
    const start = json({ lastSeq: 5 }, { 'orc-cluster': 'old' });
    for (const [answers, open] of [
      [[start], (client) => client.events.stream()],
      [[start], (client) => client.state.watch('a')],
      [[of('old', 1), stream(event(2))], (client) => client.events.stream({ since: 0 })],
    ]) {
      const client = new Client({ url: (await fakeNode(t, ...answers, of('new', 6))).url });
      await assert.rejects(take(await open(client)), { code: 'CLUSTER_REPLACED' });
      assert.deepEqual(await take(await client.events.stream({ since: 0 }), 1), [{ seq: 6 }]);
    }
  });

  it('leaving the loop or aborting closes the connection', async (t) => {
    const node = await fakeNode(t, (response) =>
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write(event(1)),
    );
    const { events } = new Client({ url: node.url });
    await take(await events.stream({ since: 0 }), 1);
    const controller = new AbortController();
    for await (const _ of await events.stream({ since: 0, signal: controller.signal })) {
      setImmediate(() => controller.abort());
    }
    await eventually(
      () => node.requests.length === 2 && node.requests.every(({ socket }) => socket.destroyed),
    );
  });
});

describe('WebSocket', () => {
  // The example of RFC 6455, section 1.3.
  const sent = { 'sec-websocket-key': 'dGhlIHNhbXBsZSBub25jZQ==' };
  const response = { headers: { 'sec-websocket-accept': 's3pPLMBiTxaQ9kYGzzhZRbK+xOo=' } };

  function open() {
    const written = [];
    const texts = [];
    const connection = Object.assign(new EventEmitter(), {
      writable: true,
      setNoDelay: () => ({ setTimeout() {} }),
      write: (frame) => written.push(frame),
      destroy: () => Object.assign(connection, { destroyed: true }),
    });
    acceptUpgrade(sent, response, connection, Buffer.alloc(0)).listen((message) => texts.push(message));
    return { connection, written, texts };
  }

  it('a wrong handshake is refused', () => {
    const headers = { 'sec-websocket-accept': createHash('sha1').digest('base64') };
    assert.equal(acceptUpgrade(sent, { headers }), undefined);
  });

  it('fragments are joined around a ping, which gets a masked pong', () => {
    const { connection, written, texts } = open();
    for (const byte of Buffer.from('0101c3' + '89012a' + '8001a9', 'hex'))
      connection.emit('data', Buffer.of(byte));
    assert.deepEqual(texts, ['é']);
    const [[first, second, mask, , , , payload]] = written;
    assert.deepEqual([first, second, payload ^ mask], [0x8a, 0x81, 0x2a]);
  });

  it('a masked, binary or huge frame ends the connection', () => {
    for (const frame of ['8180', '8200', '817f0000010000000000']) {
      const { connection } = open();
      connection.emit('data', Buffer.from(frame, 'hex'));
      assert.equal(connection.destroyed, true, frame);
    }
  });
});
