import { sleep } from '../time.js';

/** @import { ClusterEvent, Task } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */

/** A worker that connects within this time causes no warning. It is also the pause between two checks. */
const GRACE = 1000;
const TASK_END = /^task\.(completed|failed|cancelled|timedOut)$/;

/** Warns once of each action that the orchestrator's own work needs and that no worker offers. */
export class MissingWorkers {
  #connection;
  /** The ids of its runs and tasks that have not ended. @type {Set<string>} */
  #own = new Set();
  /** @type {Set<string>} */
  #reported = new Set();
  #isOutdated = false;
  /** Ends before the orchestrator's workers drain. */
  #life = new AbortController();

  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({
      load: async () => this.#own.clear(),
      apply: (event) => this.#apply(event),
      start: async () => {
        this.#life = new AbortController();
        this.#keepChecking(this.#life.signal);
      },
      stop: async () => this.#life.abort(),
    });
  }

  /** @param {string} id A run or task that the orchestrator has created. */
  watch(id) {
    this.#own.add(id);
  }

  /** @param {ClusterEvent} event */
  #apply({ type, subject, data }) {
    this.#isOutdated = true;
    // The types of these events differ by the kind of run. Only its last event has a conclusion.
    if (data.conclusion || TASK_END.test(type)) this.#own.delete(subject);
    else if (this.#own.has(data.parentRunId)) this.watch(subject);
  }

  /** @param {AbortSignal} signal */
  async #keepChecking(signal) {
    for (; !signal.aborted; await sleep(GRACE, signal)) {
      if (!this.#isOutdated || this.#own.size === 0) continue;
      this.#isOutdated = false;
      // The status and the feed report a cluster that does not answer.
      await this.#check(signal).catch(() => {
        this.#isOutdated = true;
      });
    }
  }

  /** @param {AbortSignal} signal */
  async #check(signal) {
    const { client, warn } = this.#connection;
    for (const action of await this.#unofferedActions(signal)) {
      const query = { action, status: 'queued', limit: 500 };
      /** @type {{ items: Task[] }} */
      const { items } = await client.request('GET', '/tasks', { query, signal });
      const task = items.find(({ id, runId }) => this.#own.has(runId ?? id));
      if (task?.waitingFor?.reason !== 'component') continue;
      this.#reported.add(action);
      warn(
        `"${task.name}" waits, because no worker offers the action ${action}: ` +
          `call registerTask('${action}', handler), or start a worker that offers it`,
      );
    }
  }

  /** @param {AbortSignal} signal */
  async #unofferedActions(signal) {
    const { client } = this.#connection;
    /** @type {{ items: { action: string, queued: number, freeSlots: number, oldestAgeMs: number }[] }} */
    const { items } = await client.request('GET', '/tasks/backlog', { signal });
    const waiting = items.filter(
      (row) => row.queued > 0 && !row.freeSlots && !this.#reported.has(row.action),
    );
    const overdue = waiting.filter((row) => row.oldestAgeMs >= GRACE).map((row) => row.action);
    if (overdue.length < waiting.length) this.#isOutdated = true;
    if (overdue.length === 0) return [];
    // A worker that is busy or is changing nodes still counts.
    const components = await client.components.list({ status: ['connected', 'lost'], signal });
    const offered = components.flatMap(({ slots, capabilities }) => (slots > 0 ? capabilities : []));
    return overdue.filter((action) => !offered.includes(action));
  }
}
