import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';

/** Listens on a free port until the test ends. */
export async function listen(t, server) {
  const sockets = new Set();
  const cut = () => {
    for (const socket of sockets) socket.destroy();
  };
  server.on('connection', (socket) => sockets.add(socket));
  t.after(() => {
    server.close();
    cut();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${server.address().port}`, cut };
}

/** A server that gives these answers in turn, and then repeats the last. It records the requests. */
export async function fakeNode(t, ...answers) {
  const requests = [];
  const server = createServer((request, response) => {
    const count = requests.push(request);
    request.resume().on('end', () => answers[Math.min(count, answers.length) - 1](response, request));
  });
  // A real node keeps idle connections this long, and the client relies on that.
  server.keepAliveTimeout = 120_000;
  return { ...(await listen(t, server)), requests };
}

export const text = (status, type, body, headers) => (response) =>
  response.writeHead(status, { 'content-type': type, ...headers }).end(body);
export const json = (body, headers) => text(200, 'application/json', JSON.stringify(body), headers);
export const problem = (status, code, fields) =>
  text(status, 'application/problem+json', JSON.stringify({ status, code, detail: 'why', ...fields }));
export const hangUp = (response) => response.destroy();
export const silence = () => {};

/**
 * Forwards connections to a node, except while `isOpen` is false. `cut` breaks the current ones.
 * `stallStreams` silences the event streams, and returns their number.
 */
export async function relay(t, target) {
  const streams = [];
  const stallStreams = () => streams.map((stream) => stream.unpipe()).length;
  const state = { isOpen: true, stallStreams, target };
  const server = createTcpServer((incoming) => {
    if (!state.isOpen) return incoming.destroy();
    const outgoing = connect(new URL(state.target).port, '127.0.0.1');
    // A stream counts from its first line. If it stalled after its headers, the client would soon replace it.
    outgoing.on('data', (bytes) => bytes.includes('\nretry: ') && streams.push(outgoing));
    for (const [from, to] of [
      [incoming, outgoing],
      [outgoing, incoming],
    ]) {
      from.pipe(to);
      from.on('error', () => to.destroy()).on('close', () => to.destroy());
    }
  });
  return Object.assign(state, await listen(t, server));
}
