// Event streams that resume on any node, without gaps or duplicates.

import { OrcError } from '../errors.js';
import { backoff, sleep, TimeLimit } from '../time.js';
import { notFromNode, parseJson } from './response.js';

/** @import { Transport } from './transport.js' */
/** @import { ClusterEvent } from './wire.js' */
/** @typedef {{ id: string, event: string, data: string }} StreamMessage */

/** A node sends a heartbeat every 15 s. */
const SILENCE_MAX = 45_000;
const REOPEN = 'read the current state again, then open a new stream';

/**
 * Yields the events after `since`, until the signal aborts.
 * @param {Transport} transport
 * @param {string} target A path with its query.
 * @param {number} since
 * @param {AbortSignal} [signal]
 * @param {string} [cluster] The id of the cluster in which `since` is valid. Default: the first that answers.
 * @returns {AsyncGenerator<ClusterEvent, void, void>}
 */
export async function* followEvents(transport, target, since, signal, cluster) {
  let last = since;
  for await (const { id, event, data } of messages(transport, target, () => last, signal, cluster)) {
    if (event === 'reset') {
      const { firstSeq } = parseJson(data);
      throw new OrcError('EVENTS_COMPACTED', `events before ${firstSeq} are no longer kept`, {
        firstSeq,
        hint: REOPEN,
      });
    }
    if (!(Number(id) > last)) continue;
    last = Number(id);
    // A message without data only reports the position of a filtered stream.
    if (data !== '') yield parseJson(data);
  }
}

/**
 * The position at which a new stream starts. A node sends it first on a watch that carries a token.
 * @param {Transport} transport
 * @param {string} target
 * @param {AbortSignal} [signal]
 */
export async function startOfStream(transport, target, signal) {
  const limit = new TimeLimit(transport.timeout, signal);
  try {
    for await (const { id } of messages(transport, target, () => undefined, limit.signal)) {
      if (id !== '') return Number(id);
    }
  } finally {
    limit.release();
  }
  signal?.throwIfAborted();
  throw new OrcError('UNREACHABLE', 'no node opened the stream in time', {
    retryable: true,
    executed: false,
  });
}

/**
 * Yields the messages of one connection after another.
 * @param {Transport} transport
 * @param {string} target
 * @param {() => number | undefined} lastSeq Where the next connection resumes.
 * @param {AbortSignal} [signal]
 * @param {string} [cluster]
 * @returns {AsyncGenerator<StreamMessage, void, void>}
 */
async function* messages(transport, target, lastSeq, signal, cluster) {
  let expected = cluster;
  for (let position = transport.preferred, failures = 1; !signal?.aborted; position++, failures++) {
    const limit = new TimeLimit(transport.attemptTimeout, signal);
    try {
      /** @type {Record<string, string>} */
      const headers = lastSeq() === undefined ? {} : { 'last-event-id': String(lastSeq()) };
      const request = { method: 'GET', target: `/api/v1${target}`, headers };
      const response = await transport.open(position, request, limit.signal);
      const isStream = response.header('content-type')?.startsWith('text/event-stream');
      const answering = response.header('orc-cluster') ?? expected;
      expected ??= answering;
      const parser = new StreamParser();
      for await (const chunk of response.body) {
        if (!isStream) throw notFromNode('not an event stream');
        if (answering !== expected) throw clusterReplaced();
        // A slow reader is not a silent node.
        limit.restart(Number.POSITIVE_INFINITY);
        for (const message of parser.push(chunk)) {
          if (signal?.aborted) return;
          failures = 1;
          yield message;
        }
        limit.restart(SILENCE_MAX);
      }
    } catch (error) {
      if (error instanceof OrcError && !error.retryable && (error.status ?? 0) < 500) throw error;
    } finally {
      limit.release();
    }
    await sleep(backoff(failures, transport.nodes.length), signal);
  }
}

function clusterReplaced() {
  const detail = 'the stream cannot resume, because its cluster was replaced or restored from a backup';
  return new OrcError('CLUSTER_REPLACED', detail, { hint: REOPEN });
}

/** Parses `text/event-stream`. The input may be split at any byte. */
export class StreamParser {
  #decoder = new TextDecoder();
  #partialLine = '';
  #id = '';
  #event = '';
  /** @type {string[]} */
  #data = [];

  /**
   * @param {Uint8Array} chunk
   * @returns {StreamMessage[]} The messages that this chunk completes.
   */
  push(chunk) {
    const lines = this.#decoder.decode(chunk, { stream: true }).split('\n');
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? '';
    return lines.flatMap((line) => this.#read(line.endsWith('\r') ? line.slice(0, -1) : line));
  }

  /** @param {string} line */
  #read(line) {
    if (line === '') {
      const message = { id: this.#id, event: this.#event, data: this.#data.splice(0).join('\n') };
      this.#id = this.#event = '';
      return message.id || message.data ? [message] : [];
    }
    const [start, field] = /^(id|event|data): ?/.exec(line) ?? [''];
    const value = line.slice(start.length);
    if (field === 'id') this.#id = value;
    if (field === 'event') this.#event = value;
    if (field === 'data') this.#data.push(value);
    return [];
  }
}
