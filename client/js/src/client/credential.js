// The token of a client, and the file that it may come from.

import { messageOf, usage } from '../errors.js';
import { environment, loadPlatform } from '../platform/index.js';

export class Credential {
  /** @type {string | undefined} */
  #token;
  /** @type {string | undefined} */
  #file;

  /** @param {{ token?: string | null, tokenFile?: string }} options */
  constructor({ token, tokenFile }) {
    if (token === null) return;
    const text = token ?? (tokenFile ? undefined : environment('ORC_TOKEN'));
    if (text !== undefined) this.#token = checked(text, token === undefined ? 'ORC_TOKEN' : 'the token');
    else this.#file = tokenFile ?? environment('ORC_TOKEN_FILE');
  }

  async token() {
    if (this.#file) this.#token ??= await read(this.#file);
    return this.#token;
  }

  /**
   * Reads the file again after a node has refused a token.
   * @param {string} refused
   * @returns {Promise<boolean>} Whether there is another token to try.
   */
  async renew(refused) {
    // A file that is being replaced may be missing or empty. The caller then reports the node's refusal.
    if (this.#file) this.#token = await read(this.#file).catch(() => this.#token);
    return this.#token !== refused;
  }
}

/** @param {string} file */
async function read(file) {
  if (/^orc._\w{48}/.test(file)) throw usage('the path of the token file looks like a token: pass `token`');
  const platform = await loadPlatform();
  const text = await platform.readFile(file).catch((error) => {
    throw usage(`the token file ${file} cannot be read: ${messageOf(error)}`, error);
  });
  return checked(text, `the token file ${file}`);
}

/**
 * @param {string} text
 * @param {string} origin
 */
function checked(text, origin) {
  const token = text.trim();
  if (token === '') throw usage(`${origin} is empty: \`orc token create\` makes a token`);
  if (/^[!-~]{1,4096}$/.test(token)) return token;
  throw usage(`${origin} is malformed: a token is one word of ASCII characters, such as orct_…`);
}
