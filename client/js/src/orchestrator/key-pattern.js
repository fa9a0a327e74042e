import { usage } from '../errors.js';

/**
 * Compiles a pattern of state keys, with the rules of the cluster: `*` matches within one part of a key, and
 * `**` matches any number of parts.
 * @param {string} pattern
 * @returns {(key: string) => boolean}
 */
export function compilePattern(pattern) {
  const parts = typeof pattern === 'string' ? pattern.split('.') : [''];
  if (parts.some((part) => part === '' || (part !== '**' && part.includes('**')))) {
    throw usage(`${pattern} is not a pattern of keys: write app.version, app.* or app.**`);
  }
  const literal = (/** @type {string} */ text) => text.replace(/[^\w*]/g, '\\$&').replaceAll('*', '[^.]*');
  const source = parts.map((part) => (part === '**' ? '(?:\\.[^.]+)*' : `\\.${literal(part)}`)).join('');
  const expression = new RegExp(`^${source}$`);
  return (key) => expression.test(`.${key}`);
}
