import { path } from './address.js';
import { listItems, logLines } from './polling.js';

/** @import { ReadOptions, WaitOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { LogLine, Priority, Run, TraceContext, WorkflowDefinition } from './wire.js' */

/**
 * @typedef {object} StartOptions
 * @property {Record<string, unknown>} [inputs]
 * @property {Record<string, string>} [labels]
 * @property {Priority} [priority]
 * @property {number} [version] The version of a stored workflow. Default: the latest.
 * @property {string} [dedupe] While a run with this key is active, that run is returned.
 * @property {string} [concurrencyKey]
 * @property {Partial<TraceContext>} [trace] The run continues this trace.
 */

/** @typedef {{ status?: string[], workflow?: string, label?: string, since?: string, q?: string }} RunFilter */

/** Executions of workflows. */
export class Runs {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
   * @param {StartOptions & CallOptions} [options]
   * @returns {Promise<string>} The id of the run.
   */
  async start(workflow, options = {}) {
    return (await this.#transport.call('POST', '/runs', startRequest(workflow, options))).runId;
  }

  /**
   * Sends a signal to the active run with the key `dedupe`, and starts that run if there is none. If the run ends
   * before a step has taken the signal, the next run of the key gets it.
   * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
   * @param {string} name The name of the signal.
   * @param {unknown} data
   * @param {StartOptions & CallOptions & { dedupe: string }} options
   * @returns {Promise<string>} The id of the run.
   */
  async signalOrStart(workflow, name, data, options) {
    const { body: run, ...request } = startRequest(workflow, options);
    return (await this.#transport.call('POST', path`/signals/${name}`, { ...request, body: { run, data } }))
      .runId;
  }

  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Run>}
   */
  async get(id, options) {
    return this.#transport.call('GET', path`/runs/${id}`, options);
  }

  /**
   * Returns the run once it has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<Run>}
   */
  async wait(id, options = {}) {
    return this.#transport.waits.untilEnd(id, path`/runs/${id}`, options);
  }

  /**
   * Yields the matching runs, newest first.
   * @param {RunFilter & ReadOptions} [filter]
   * @returns {AsyncGenerator<Pick<Run, 'id' | 'workflow' | 'status' | 'labels' | 'createdAt'>, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, '/runs', filter);
  }

  /**
   * Yields the lines that the log has now, oldest first.
   * @param {string} id
   * @param {{ step?: string, failed?: boolean, q?: string, tail?: number } & ReadOptions} [filter]
   * @returns {AsyncGenerator<LogLine, void, void>}
   */
  logs(id, filter = {}) {
    return logLines(this.#transport, path`/runs/${id}/logs`, filter);
  }

  /**
   * @param {string} id
   * @param {{ reason?: string } & CallOptions} [options]
   */
  async cancel(id, { reason, ...options } = {}) {
    await this.#transport.call('POST', path`/runs/${id}/cancel`, { ...options, body: { reason } });
  }

  /**
   * Starts no further steps. Running attempts finish.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async pause(id, options) {
    await this.#transport.call('POST', path`/runs/${id}/pause`, options);
  }

  /**
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async resume(id, options) {
    await this.#transport.call('POST', path`/runs/${id}/resume`, options);
  }

  /**
   * Gives up the attempts whose worker is absent, which frees the run's groups and environments. Make sure first
   * that their work has ended.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async release(id, options) {
    await this.#transport.call('POST', path`/runs/${id}/release`, options);
  }

  /**
   * Continues a failed run from its failed steps.
   * @param {string} id
   * @param {CallOptions & { force?: boolean }} [options] With `force`, the run may replace newer runs of its group.
   * @returns {Promise<string>} The id of the new run.
   */
  async retry(id, options) {
    const query = options?.force ? { force: true } : {};
    return (await this.#transport.call('POST', path`/runs/${id}/retry`, { ...options, query })).runId;
  }

  /**
   * Sends a signal. The run keeps it until a step waits for it.
   * @param {string} id
   * @param {string} name
   * @param {unknown} [data]
   * @param {CallOptions} [options]
   */
  async signal(id, name, data = null, options = {}) {
    await this.#transport.call('POST', path`/runs/${id}/signals/${name}`, { ...options, body: data });
  }
}

/**
 * @param {string | WorkflowDefinition} workflow
 * @param {StartOptions & CallOptions} [options]
 */
function startRequest(workflow, { signal, idempotencyKey, trace, ...fields } = {}) {
  const body = { [typeof workflow === 'string' ? 'workflow' : 'definition']: workflow, ...fields };
  const { traceparent, tracestate } = trace ?? {};
  const headers = { ...(traceparent && { traceparent }), ...(tracestate && { tracestate }) };
  return { body, headers, signal, idempotencyKey };
}
