// Nodes that answer `/readyz`, calls and sessions as a test tells them to.

import { createHash } from 'node:crypto';
import { createServer } from 'node:http';
import { listen } from './servers.js';
import { eventually } from './waiting.js';

const [TEXT, CLOSE, PING, PONG] = [0x81, 0x88, 0x89, 0x8a];

/** Three nodes. All report `cluster.leader` as the leader. */
export async function fakeCluster(t, leader) {
  const cluster = { leader };
  cluster.nodes = await Promise.all(['a', 'b', 'c'].map((name) => new FakeNode(cluster, name).start(t)));
  cluster.url = cluster.nodes.map((node) => node.url);
  return cluster;
}

class FakeNode {
  probes = [];
  calls = [];
  sessions = [];
  refusedCount = 0;
  readiness = 200;
  heartbeatInterval = 60_000;
  /** A frozen node accepts connections, and answers nothing. */
  isFrozen = false;
  /** A number is the HTTP status with which a proxy answers. */
  refusesSessions = false;
  /** The body of a refusal that the node itself sends. */
  problem = '';
  #cluster;

  constructor(cluster, name) {
    this.#cluster = cluster;
    this.name = name;
  }

  async start(t) {
    const server = createServer((request, response) => this.#answer(request, response));
    server.on('upgrade', (request, socket) => {
      socket.on('error', () => {});
      if (!this.refusesSessions) return this.sessions.push(new Session(this, request, socket));
      this.refusedCount++;
      if (this.refusesSessions === true) return socket.destroy();
      const head = `HTTP/1.1 ${this.refusesSessions} Refused\r\ncontent-length: ${this.problem.length}`;
      socket.end(`${head}\r\n\r\n${this.problem}`);
    });
    return Object.assign(this, await listen(t, server));
  }

  /** Waits for the `hello` of a session, counted from 0. */
  session(index = 0) {
    return eventually(() => this.sessions[index]?.hello && this.sessions[index]);
  }

  #answer(request, response) {
    const isProbe = request.url === '/readyz';
    const { leader } = this.#cluster;
    const headers = { 'orc-node': this.name, ...(leader && { 'orc-leader': leader }) };
    const answer = () => response.writeHead(isProbe ? this.readiness : 200, headers).end();
    (isProbe ? this.probes : this.calls).push({ headers: request.headers, answer });
    if (!this.isFrozen && !request.url.endsWith('/held')) answer();
  }
}

class Session {
  received = [];
  pingCount = 0;
  isClosed = false;
  #node;
  #socket;

  constructor(node, request, socket) {
    [this.#node, this.#socket] = [node, socket];
    // The conformance suite checks the random name of the process.
    this.query = new URL(request.url, node.url).search.replace(/process=\w+&?/, '').replace(/\?$/, '');
    const key = `${request.headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`;
    const proof = createHash('sha1').update(key).digest('base64');
    const headers = `connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: ${proof}`;
    socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers}\r\n\r\n`);
    let unread = Buffer.alloc(0);
    socket.on('data', (bytes) => {
      unread = this.#readFrames(Buffer.concat([unread, bytes]));
    });
  }

  send(type, fields) {
    const text = Buffer.from(JSON.stringify({ type, ...fields }));
    this.#socket.write(Buffer.from([TEXT, 126, text.length >> 8, text.length & 255, ...text]));
  }

  /** Waits for a message of this type. */
  message(type) {
    return eventually(() => this.received.find((message) => message.type === type));
  }

  cut() {
    this.#socket.destroy();
  }

  /** Returns the bytes of an incomplete frame. */
  #readFrames(bytes) {
    const start = bytes[1] === 0x80 + 126 ? 8 : 6;
    if (bytes.length < start) return bytes;
    const end = start + (start === 8 ? bytes.readUInt16BE(2) : bytes[1] - 0x80);
    if (bytes.length < end) return bytes;
    const payload = bytes.subarray(start, end).map((byte, at) => byte ^ bytes[start - 4 + (at % 4)]);
    if (!this.#node.isFrozen) this.#handle(bytes[0], `${payload}`);
    return this.#readFrames(bytes.subarray(end));
  }

  #handle(kind, text) {
    if (kind === PING) {
      this.pingCount++;
      this.#socket.write(Buffer.from([PONG, 0]));
    } else if (kind === CLOSE) {
      this.isClosed = true;
      this.#socket.end();
    } else if (this.hello) this.received.push(...text.split('\n').map((line) => JSON.parse(line)));
    else {
      this.hello = JSON.parse(text);
      const { name, sessions, heartbeatInterval } = this.#node;
      this.send('welcome', { node: name, session: `${name}${sessions.length}`, heartbeatInterval });
    }
  }
}
