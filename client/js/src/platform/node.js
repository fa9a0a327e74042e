// The platform of Node. It uses node:http, because `fetch` takes no private certificate authority and offers no
// upgrade to WebSocket.

import fs from 'node:fs/promises';
import http from 'node:http';
import { messageOf } from '../errors.js';
import { after, onAbort } from '../time.js';
import { Names } from './names.js';
import { acceptUpgrade, upgradeHeaders } from './websocket.js';

/** @import { TLSSocket } from 'node:tls' */
/** @import { HttpRequest, HttpResponse, Platform } from './index.js' */

/** Includes the TLS handshake. */
const CONNECT_TIMEOUT = 4000;
/** A node closes idle connections after 120 s. Closing them first avoids a race with the next request. */
const IDLE_TIMEOUT = 60_000;
const AGENT_OPTIONS = { keepAlive: true, timeout: IDLE_TIMEOUT };

/** @type {Platform['readFile']} */
export const readFile = (path) => fs.readFile(path, 'utf8');

/** @type {Platform['startDevCluster']} */
export const startDevCluster = async (dataDir) => (await import('./dev-cluster.js')).start(dataDir);

/** @type {Platform['createHttp']} */
export const createHttp = async (ca) => {
  const names = new Names();
  const options = { ...AGENT_OPTIONS, lookup: names.lookup.bind(names) };
  let plain = new http.Agent(options);
  /** @type {http.Agent | undefined} */
  let secure;
  const exchange = async (/** @type {HttpRequest} */ request) => {
    if (!request.url.startsWith('https:')) return send(request, plain, names);
    if (!secure) {
      const { createSecureAgent } = await import('./tls.js');
      secure ??= createSecureAgent(ca, options);
    }
    return send(request, secure, names);
  };
  const close = () => {
    retire(plain);
    if (secure) retire(secure);
    plain = new http.Agent(options);
    secure = undefined;
  };
  return Object.assign(exchange, { close });
};

/**
 * Unlike `agent.destroy()`, this lets running requests finish.
 * @param {http.Agent} agent
 */
function retire(agent) {
  agent.maxFreeSockets = 0;
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}

/**
 * @param {HttpRequest} request
 * @param {http.Agent} agent
 * @param {Names} names
 * @returns {Promise<HttpResponse>}
 */
function send({ url, method, headers, body, signal, isUpgrade, isBackground }, agent, names) {
  return new Promise((resolve, reject) => {
    const upgrade = isUpgrade ? upgradeHeaders() : undefined;
    const length = body === undefined ? undefined : { 'content-length': Buffer.byteLength(body) };
    const outgoing = http.request(url, { method, agent, headers: { ...headers, ...length, ...upgrade } });
    let unsent = true;
    const fail = (/** @type {unknown} */ cause) => {
      const untrusted = Boolean(/** @type {TLSSocket | null} */ (outgoing.socket)?.authorizationError);
      reject(Object.assign(new Error(messageOf(cause), { cause }), { unsent, untrusted }));
    };

    outgoing.on('error', fail);
    outgoing.on('socket', (socket) => {
      if (isBackground) return void socket.unref();
      unsent = socket.connecting;
      if (!unsent) return;
      const cancel = after(CONNECT_TIMEOUT, () => outgoing.destroy(new Error('connecting timed out')));
      outgoing.once('close', cancel);
      socket.once(url.startsWith('https:') ? 'secureConnect' : 'connect', () => {
        unsent = false;
        cancel();
      });
    });
    outgoing.on('response', (incoming) => {
      // A new connection reaches another node of the same name.
      if (incoming.statusCode === 503 && names.isShared(outgoing.host)) outgoing.shouldKeepAlive = false;
      resolve({ ...describe(incoming), body: incoming });
    });
    outgoing.on('upgrade', (incoming, connection, head) => {
      const socket = upgrade && acceptUpgrade(upgrade, incoming, connection, head);
      if (socket) return resolve({ ...describe(incoming), body: [], socket });
      connection.destroy();
      fail('the answer is not a WebSocket handshake');
    });
    const forget = onAbort(signal, () => {
      fail(signal.reason);
      outgoing.destroy();
    });
    outgoing.once('close', forget);
    outgoing.end(body);
  });
}

/** @param {http.IncomingMessage} incoming */
function describe(incoming) {
  return {
    status: incoming.statusCode ?? 0,
    header: (/** @type {string} */ name) => incoming.headers[name]?.toString(),
  };
}
