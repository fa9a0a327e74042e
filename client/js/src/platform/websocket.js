// The client side of WebSocket (RFC 6455) for text, without extensions.
// Node's `WebSocket` cannot send pings or read the response that rejects an upgrade.

import { createHash, randomBytes } from 'node:crypto';

/** @import { IncomingMessage } from 'node:http' */
/** @import { Socket as Connection } from 'node:net' */
/** @import { Socket } from './index.js' */

const HANDSHAKE_GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11';
const Opcode = { CONTINUATION: 0, TEXT: 1, CLOSE: 8, PING: 9, PONG: 10 };
const FINAL = 0x80;
const MASKED = 0x80;
const MESSAGE_BYTES_MAX = 64 << 20;
const CLOSE_TIMEOUT = 1000;

export function upgradeHeaders() {
  return {
    connection: 'Upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-key': randomBytes(16).toString('base64'),
  };
}

/**
 * Returns the socket if the response completes the handshake.
 * @param {ReturnType<typeof upgradeHeaders>} sent
 * @param {IncomingMessage} response
 * @param {Connection} connection
 * @param {Buffer} head The bytes that arrived together with the response.
 * @returns {Socket | undefined}
 */
export function acceptUpgrade(sent, response, connection, head) {
  const proof = createHash('sha1').update(sent['sec-websocket-key']).update(HANDSHAKE_GUID).digest('base64');
  if (response.headers['sec-websocket-accept'] !== proof) return undefined;
  return new TextSocket(connection, head);
}

class TextSocket {
  #connection;
  #unread;
  /** The frames of a message that is not complete yet. @type {Buffer[]} */
  #fragments = [];
  #fragmentBytes = 0;
  #heardAt = performance.now();
  /** @type {Promise<void>} */
  #closed;

  /**
   * @param {Connection} connection
   * @param {Buffer} head
   */
  constructor(connection, head) {
    this.#connection = connection;
    this.#unread = head;
    this.#closed = new Promise((resolve) => connection.once('close', () => resolve()));
    connection.setNoDelay(true).setTimeout(0);
    connection.on('error', () => this.destroy()).on('end', () => this.destroy());
  }

  get backlog() {
    return this.#connection.writableLength;
  }

  get silence() {
    return performance.now() - this.#heardAt;
  }

  /** @param {(text: string) => void} onText */
  listen(onText) {
    const receive = (/** @type {Buffer} */ chunk) => {
      this.#heardAt = performance.now();
      this.#unread = this.#unread.length > 0 ? Buffer.concat([this.#unread, chunk]) : chunk;
      while (!this.#connection.destroyed && this.#readFrame(onText));
    };
    this.#connection.on('data', receive);
    receive(Buffer.alloc(0));
    return this.#closed;
  }

  /** @param {string} text */
  send(text) {
    this.#write(Opcode.TEXT, Buffer.from(text));
  }

  ping() {
    this.#write(Opcode.PING, Buffer.alloc(0));
  }

  close() {
    this.#write(Opcode.CLOSE, Buffer.alloc(0));
    this.#connection.end();
    setTimeout(() => this.destroy(), CLOSE_TIMEOUT).unref();
  }

  destroy() {
    this.#connection.destroy();
  }

  /**
   * Handles the first unread frame, if it is complete.
   * @param {(text: string) => void} onText
   */
  #readFrame(onText) {
    const bytes = this.#unread;
    if (bytes.length < 2) return false;
    const short = bytes[1] & ~MASKED;
    const start = short === 127 ? 10 : short === 126 ? 4 : 2;
    if (bytes.length < start) return false;
    const length =
      start === 10 ? Number(bytes.readBigUInt64BE(2)) : start === 4 ? bytes.readUInt16BE(2) : short;
    if (bytes[1] & MASKED || this.#fragmentBytes + length > MESSAGE_BYTES_MAX) {
      this.destroy();
      return false;
    }
    if (bytes.length < start + length) return false;
    const payload = bytes.subarray(start, start + length);
    this.#unread = bytes.subarray(start + length);

    const opcode = bytes[0] & ~FINAL;
    if (opcode === Opcode.TEXT || opcode === Opcode.CONTINUATION) {
      this.#fragments.push(payload);
      this.#fragmentBytes += length;
      if (bytes[0] & FINAL) {
        this.#fragmentBytes = 0;
        onText(Buffer.concat(this.#fragments.splice(0)).toString());
      }
    } else if (opcode === Opcode.PING) this.#write(Opcode.PONG, payload);
    else if (opcode === Opcode.CLOSE) this.close();
    else if (opcode !== Opcode.PONG) this.destroy();
    return true;
  }

  /**
   * @param {number} opcode
   * @param {Buffer} payload
   */
  #write(opcode, payload) {
    if (!this.#connection.writable) return;
    const { length } = payload;
    const maskAt = length > 0xffff ? 10 : length > 125 ? 4 : 2;
    const frame = Buffer.allocUnsafe(maskAt + 4 + length);
    frame[0] = FINAL | opcode;
    frame[1] = MASKED | (maskAt === 10 ? 127 : maskAt === 4 ? 126 : length);
    if (maskAt === 10) frame.writeBigUInt64BE(BigInt(length), 2);
    if (maskAt === 4) frame.writeUInt16BE(length, 2);
    const mask = randomBytes(4);
    mask.copy(frame, maskAt);
    for (let at = 0; at < length; at++) frame[maskAt + 4 + at] = payload[at] ^ mask[at & 3];
    this.#connection.write(frame);
  }
}
