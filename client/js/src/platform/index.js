// Hides the differences between Node and browsers. No other folder imports modules of Node.

import * as browser from './browser.js';

/**
 * @typedef {object} HttpRequest
 * @property {string} url
 * @property {string} method
 * @property {Record<string, string>} headers
 * @property {string | Uint8Array} [body]
 * @property {AbortSignal} signal
 * @property {boolean} [isUpgrade] Asks for a WebSocket.
 * @property {boolean} [isBackground] The process may end before the answer. Only `signal` limits the time.
 */

/**
 * @typedef {object} HttpResponse
 * @property {number} status
 * @property {(name: string) => string | undefined} header
 * @property {AsyncIterable<Uint8Array> | Uint8Array[]} body Leaving the loop early closes the connection.
 * @property {Socket} [socket] Present after an upgrade.
 */

/**
 * A WebSocket for text.
 * @typedef {object} Socket
 * @property {(onText: (text: string) => void) => Promise<void>} listen Resolves when the connection ends.
 * @property {(text: string) => void} send
 * @property {() => void} ping
 * @property {() => void} close Ends the connection in good order.
 * @property {() => void} destroy
 * @property {number} backlog Bytes that wait to be written.
 * @property {number} silence Milliseconds since bytes last arrived.
 */

/**
 * Rejects with an error that has `unsent: true` if the server certainly did not receive the request, and
 * `untrusted: true` if its certificate was rejected. `close` is absent in browsers, which own their connections.
 * @typedef {((request: HttpRequest) => Promise<HttpResponse>) & { close?: () => void }} Http
 */

/** @typedef {{ url: string, stop: () => Promise<void> }} DevCluster */

/**
 * @typedef {object} Platform
 * @property {(ca: string | undefined) => Promise<Http>} createHttp
 * @property {(path: string) => Promise<string>} readFile
 * @property {(dataDir: string | undefined) => Promise<DevCluster>} startDevCluster
 */

export const isNode = typeof process === 'object' && typeof process.versions?.node === 'string';

/**
 * Bundlers for browsers leave `node.js` out, because of the field `browser` in package.json.
 * @returns {Promise<Platform>}
 */
export async function loadPlatform() {
  return isNode ? import('./node.js') : browser;
}

/**
 * Storage for a value that follows asynchronous calls. Browsers have none.
 * @returns {any}
 */
export function createAsyncStorage() {
  return isNode ? new (process.getBuiltinModule('node:async_hooks').AsyncLocalStorage)() : undefined;
}

/**
 * The value of an environment variable, unless it is empty.
 * @param {string} name
 */
export function environment(name) {
  return (isNode && process.env[name]?.trim()) || undefined;
}

/**
 * Calls `react` at the first SIGTERM or SIGINT. A second signal ends the process as usual.
 * @param {() => void} react
 * @returns {() => void} Removes the reaction.
 */
export function onTermination(react) {
  if (!isNode) return () => {};
  const remove = () => void process.off('SIGTERM', listener).off('SIGINT', listener);
  const listener = () => {
    remove();
    react();
  };
  process.on('SIGTERM', listener).on('SIGINT', listener);
  return remove;
}

/** 128 random bits in hexadecimal. They need to be unique, not secret. */
export function randomId() {
  // Browsers offer `crypto.randomUUID` only in secure contexts.
  const words = crypto.getRandomValues(new Uint32Array(4));
  return Array.from(words, (word) => word.toString(16).padStart(8, '0')).join('');
}
