import { path } from './address.js';
import { listItems } from './polling.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { StoredWorkflow, WorkflowDefinition } from './wire.js' */

/** Definitions that the cluster stores by name. */
export class Workflows {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * Stores a workflow. Changed content makes a new version.
   * @param {WorkflowDefinition | string} definition An object, or the text of a workflow file.
   * @param {CallOptions} [options]
   * @returns {Promise<StoredWorkflow>}
   */
  async apply(definition, options) {
    const headers = typeof definition === 'string' ? { 'content-type': 'application/yaml' } : undefined;
    return this.#transport.call('POST', '/workflows', { ...options, headers, body: definition });
  }

  /**
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<StoredWorkflow>}
   */
  async get(name, options) {
    return this.#transport.call('GET', path`/workflows/${name}`, options);
  }

  /**
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<StoredWorkflow, void, void>}
   */
  list(options = {}) {
    return listItems(this.#transport, '/workflows', options);
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async delete(name, options) {
    await this.#transport.call('DELETE', path`/workflows/${name}`, options);
  }
}
