// The platform of browsers: HTTP through `fetch`, no files and no processes.

import { usage } from '../errors.js';

/** @import { Platform } from './index.js' */

/** @type {Platform['createHttp']} */
export const createHttp = async (ca) => {
  if (ca) throw usage('a web page cannot use `ca`: add the authority to the certificates of the browser');
  return async ({ url, method, headers, body, signal }) => {
    const content = /** @type {BodyInit | undefined} */ (body);
    const response = await fetch(url, { method, headers, body: content, signal, redirect: 'manual' });
    return {
      status: response.status,
      header: (name) => response.headers.get(name) ?? undefined,
      body: response.body ? chunks(response.body) : [],
    };
  };
};

/** @type {Platform['readFile']} */
export const readFile = async () => {
  throw usage('a web page cannot read files: pass `token`');
};

/** @type {Platform['startDevCluster']} */
export const startDevCluster = async () => {
  throw usage('a web page cannot start a cluster: pass `url`, such as http://127.0.0.1:7420');
};

/**
 * Safari cannot iterate over a ReadableStream.
 * @param {ReadableStream<Uint8Array>} stream
 */
async function* chunks(stream) {
  const reader = stream.getReader();
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read()) yield read.value;
  } finally {
    // Cancelling fails only with the error that `read` has already thrown.
    reader.cancel().catch(() => {});
  }
}
