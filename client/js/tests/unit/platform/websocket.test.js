import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { describe, it } from 'node:test';
import { acceptUpgrade, upgradeHeaders } from '../../../src/platform/websocket.js';
import { BOUNDED } from '../../support/waiting.js';

const [TEXT_START, TEXT_END, TEXT, CLOSE, PING, PONG] = [0x01, 0x80, 0x81, 0x88, 0x89, 0x8a];
const frame = (first, bytes) => Buffer.from([first, bytes.length, ...bytes]);

/** A socket whose connection records the first byte of each frame that is written to it. */
function open(head) {
  const written = [];
  const connection = new PassThrough();
  connection.setNoDelay = connection.setTimeout = () => connection;
  connection.write = (bytes) => written.push(bytes[0]);
  const headers = upgradeHeaders();
  const proof = createHash('sha1')
    .update(`${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`)
    .digest('base64');
  const socket = acceptUpgrade(headers, { headers: { 'sec-websocket-accept': proof } }, connection, head);
  return { socket, connection, written };
}

describe('a WebSocket', BOUNDED, () => {
  it('reads fragments, pings and the close, however the bytes arrive', async () => {
    const [smile, long] = [Buffer.from('🙂'), 'x'.repeat(256)];
    const bytes = Buffer.concat([
      frame(TEXT_START, smile.subarray(0, 1)),
      frame(PING, [1]),
      frame(TEXT_END, smile.subarray(1)),
      Buffer.from([TEXT, 126, 1, 0, ...Buffer.from(long)]),
      frame(CLOSE, []),
    ]);
    for (let headLength = 0; headLength <= bytes.length; headLength++) {
      const { socket, connection, written } = open(bytes.subarray(0, headLength));
      const texts = [];
      const closed = socket.listen((text) => texts.push(text));
      for (const byte of bytes.subarray(headLength)) connection.push(Buffer.from([byte]));
      await closed;
      assert.deepEqual(texts, ['🙂', long]);
      assert.deepEqual(written, [PONG, CLOSE]);
    }
  });
});
