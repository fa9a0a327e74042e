import { transportOf } from '../client/client.js';
import { sleep } from '../time.js';

/** @import { Client } from '../client/client.js' */
/** @import { ClusterEvent } from '../client/wire.js' */

/**
 * The runs or tasks that this orchestrator is creating. An event can overtake the response to its request, so
 * it waits here until the caller has the id.
 * @template Details
 */
export class Submissions {
  /** `after` is a log index before the creation. @type {Set<{ after: number, done: Promise<unknown> }>} */
  #inFlight = new Set();
  /** `until` is a log index at or after the creation. @type {Map<string, { until: number, details: Details }>} */
  #answered = new Map();

  /**
   * @param {Client} client
   * @param {Details} details
   * @param {Promise<string>} request Resolves to the id.
   */
  track(client, details, request) {
    const transport = transportOf(client);
    const remember = (/** @type {string} */ id) =>
      this.#answered.set(id, { until: transport.writtenIndex, details });
    const submission = {
      after: transport.writtenIndex,
      // The pause lets the caller's code after `await` run first.
      done: request.then(remember, () => {}).then(() => sleep(0)),
    };
    this.#inFlight.add(submission);
    submission.done.then(() => this.#inFlight.delete(submission));
    return request;
  }

  /**
   * The details of the submission that caused an event, unless another program caused it.
   * @param {ClusterEvent} created
   */
  async claim({ subject, rev }) {
    await Promise.all([...this.#inFlight].filter(({ after }) => after < rev).map(({ done }) => done));
    const details = this.#answered.get(subject)?.details;
    this.#answered.delete(subject);
    // A request that repeats an earlier one has no event of its own.
    for (const [id, { until }] of this.#answered) {
      if (until >= rev) break;
      this.#answered.delete(id);
    }
    return details;
  }
}
