// TLS connections in Node. They trust the system's authorities and those of the option `ca`.

import fs from 'node:fs';
import https from 'node:https';
import tls from 'node:tls';
import { messageOf, usage } from '../errors.js';

/**
 * @param {string | undefined} ca PEM text, or the path of a PEM file. Each new connection reads the file again.
 * @param {https.AgentOptions} options
 * @returns {https.Agent}
 */
export function createSecureAgent(ca, options) {
  if (!ca) return new https.Agent(options);
  const isText = ca.includes('-----BEGIN');
  let trusted = trust(isText ? ca : read(ca));
  // A pipe can be read only once.
  if (isText || !fs.statSync(ca).isFile())
    return new https.Agent({ ...options, secureContext: trusted.context });

  // A resumed session skips the check of the certificate, so it would outlast its authority.
  const agent = new https.Agent({ ...options, maxCachedSessions: 0 });
  const connect = /** @type {any} */ (agent).createConnection.bind(agent);
  const createConnection = (/** @type {object} */ target, /** @type {unknown} */ callback) => {
    try {
      const pem = read(ca);
      if (pem !== trusted.pem) trusted = trust(pem);
    } catch {
      // While the file is missing or incomplete, the previous authorities apply.
    }
    return connect({ ...target, secureContext: trusted.context }, callback);
  };
  return Object.assign(agent, { createConnection });
}

/** @param {string} file */
function read(file) {
  try {
    return fs.readFileSync(file, 'utf8');
  } catch (error) {
    throw usage(`the certificate authority cannot be read: ${messageOf(error)}`, error);
  }
}

/** @param {string} pem */
function trust(pem) {
  if (!pem.includes('-----END CERTIFICATE-----'))
    throw usage('the certificate authority (`ca` or ORC_CA) holds no PEM certificate');
  return { pem, context: tls.createSecureContext({ ca: [...tls.rootCertificates, pem] }) };
}
