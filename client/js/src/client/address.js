// Addresses of nodes, and paths in which a user's text stays text.

import { usage } from '../errors.js';

/** @typedef {Record<string, string | number | boolean | readonly string[] | undefined>} Query */

/**
 * Turns `host:port` and `http://host:port/` into `http://host:port`.
 * @param {string | readonly string[]} addresses A list, or text with commas.
 */
export function parseNodes(addresses) {
  const parts = String(addresses).split(',');
  const nodes = parts.map((part) => part.trim()).filter(Boolean);
  if (nodes.length === 0) throw usage('a client needs the address of at least one node');
  return nodes.map(parseNode);
}

/** @param {string} address */
function parseNode(address) {
  if (address.includes('@')) throw usage('an address cannot have a user name or password: pass `token`');
  let url;
  try {
    url = new URL(address.includes('://') ? address : `http://${address}`);
  } catch (error) {
    throw usage(`${address} is not an address: write host:port or https://host:port`, error);
  }
  if (!/^https?:$/.test(url.protocol)) throw usage(`${address} is not an address: use http:// or https://`);
  if (url.search || url.hash) throw usage(`${address} is not an address: remove the part from ? or # on`);
  return url.origin + url.pathname.replace(/\/+$/, '');
}

/**
 * Whether a token is safe on its way to this node. Names other than `localhost` do not count as this machine,
 * because their addresses can change.
 * @param {string} node
 */
export function mayReceiveToken(node) {
  const { protocol, hostname } = new URL(node);
  return protocol === 'https:' || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

/**
 * A template tag that makes each value exactly one segment of a path.
 * @param {TemplateStringsArray} literals
 * @param {(string | number)[]} values
 */
export function path(literals, ...values) {
  return String.raw(literals, ...values.map(segment));
}

/** @param {unknown} value */
function segment(value) {
  // URLs resolve `.` and `..` even if they are percent-encoded.
  const isText = typeof value === 'string' && !/^\.{0,2}$|\p{Surrogate}/u.test(value);
  if (isText || typeof value === 'number') return encodeURIComponent(value);
  throw usage(`${JSON.stringify(value)} is not an id, name or key`);
}

/**
 * Writes a query with its `?`. Lists are joined with commas.
 * @param {Query} [query]
 */
export function writeQuery(query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && String(value) !== '');
  if (given.length === 0) return '';
  return `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`;
}
