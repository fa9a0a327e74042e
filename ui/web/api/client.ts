// Calls the API on one node after another. All tries carry the same idempotency key, so a call takes effect once.

import { signal } from '@preact/signals';
import { setClockFrom } from './clock';
import { isObject, parseJson } from './json';
import {
  backOff,
  currentNode,
  HOME_NODE,
  leaveNode,
  nodeAnswered,
  nodeIsSilent,
  noteLeader,
  usableNodes,
} from './nodes';
import type { Answer, Api, Method, Options, Route } from './types';

/** How long a node may take to begin its answer. */
const SILENCE_MAX_MS = 10_000;
const CALL_MAX_MS = 30_000;
/** The end of a sign-in waits up to a minute for the provider. */
const SINGLE_CALL_MAX_MS = 70_000;
const RESUBMIT_WITHIN_MS = 600_000;
/** These calls ignore idempotency keys, so they are repeated only if they certainly had no effect. */
const NOT_REPEATABLE = /^\/(access\/tokens$|components\/broadcast|components\/\{id\}\/messages)/;

/** Counts the writes of this page. Queries load again when it changes. */
export const writeCount = signal(0);
/** Whether the last answer asked for a credential. */
export const isSignedOut = signal(false);

export class ApiError extends Error {
  constructor(readonly problem: Omit<Partial<Api<'Problem'>>, 'code'> & { code: string; detail: string }) {
    super(problem.detail);
  }
}

/** Whether the removal of a node has to be repeated, because its artifacts are still moving. */
export function isMovingFiles(error: ApiError): boolean {
  return error.problem.code === 'STORE_UNAVAILABLE';
}

export const api = {
  get: caller('get'),
  post: caller('post'),
  put: caller('put'),
  patch: caller('patch'),
  delete: caller('delete'),
};

type Write = { content: string; key: string; startedAt: number };

/** The last write, if its outcome is unknown. */
let unanswered: Write | undefined;

type Target = { path?: object; query?: object };
type Request = Target & Pick<Options<Method, string>, 'text' | 'headers' | 'signal'> & { body?: unknown };

function caller<M extends Method>(method: M) {
  return async <R extends Route<M>>(route: R, options: Options<M, R> = {}) =>
    (await call(method, route, options)) as Answer<M, R>;
}

/** The address of a route on the current node, for downloads and for commands to copy. */
export function apiUrl(route: string, { path = {}, query = {} }: Target = {}): string {
  const values: Record<string, unknown> = { ...path };
  const filled = route.slice(1).replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(String(values[name])));
  const search = new URLSearchParams(
    Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== ''),
  ).toString();
  return `${currentNode.peek()}${filled}${search && `?${search}`}`;
}

/** Like the methods of `api`, but without types. */
export async function call(method: Method, route: string, request: Request): Promise<unknown> {
  const body = request.text ?? JSON.stringify(request.body);
  const isWrite = method !== 'get' && route !== '/workflows/validate';
  const write = isWrite ? startWrite(JSON.stringify([method, route, request.path, body])) : undefined;
  const headers = {
    ...(body !== undefined && { 'content-type': 'application/json' }),
    ...(write && { 'idempotency-key': write.key }),
    ...request.headers,
  };
  const isRepeatable = !write || !NOT_REPEATABLE.test(route);
  // Values of keys are written back after an edit. The other numbers of these answers are plain integers.
  const isExact = route.startsWith('/state/keys');
  const deadline = Date.now() + CALL_MAX_MS;
  for (let failures = 1; ; failures++) {
    const node = currentNode.peek();
    try {
      const init = { method: method.toUpperCase(), headers, body, signal: request.signal };
      const answer = await read(await send(node, apiUrl(route, request), init), { isExact });
      if (write) writeCount.value++;
      return answer;
    } catch (error) {
      request.signal?.throwIfAborted();
      const failure = error instanceof ApiError ? error : unreachable(method);
      const { status, retryable, executed } = failure.problem;
      // A node on another host may lack the cookie that the other nodes accept.
      const triesNextNode = status === 401 && failures < usableNodes.length;
      // The caller repeats a removal, on the node that is already moving the files.
      const isFinal = status === 504 || (method === 'delete' && isMovingFiles(failure));
      const canRepeat = retryable && !isFinal && (isRepeatable || executed === false);
      if (status === 401 && !triesNextNode) isSignedOut.value = true;
      if (!(canRepeat || triesNextNode) || Date.now() > deadline) {
        if (write && retryable && executed !== false) unanswered = write;
        throw failure;
      }
      leaveNode(node);
    }
    await backOff(failures);
  }
}

/** Calls the page's own node without a retry, for a call that sets a cookie or uses up a code. */
export async function callOnce<M extends Method, R extends Route<M>>(
  method: M,
  route: R,
  body?: Options<M, R>['body'],
): Promise<Answer<M, R>> {
  const init = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  try {
    return (await read(
      await send(HOME_NODE, HOME_NODE + route.slice(1), init, SINGLE_CALL_MAX_MS),
    )) as Answer<M, R>;
  } catch (error) {
    throw error instanceof ApiError ? error : new Error(`${location.host} does not answer: try again`);
  }
}

/** A person who submits an unanswered write again means the same write, so it keeps its key. */
function startWrite(content: string): Write {
  const earlier = unanswered;
  unanswered = undefined;
  if (earlier?.content === content && Date.now() - earlier.startedAt < RESUBMIT_WITHIN_MS) return earlier;
  return { content, key: crypto.getRandomValues(new Uint32Array(4)).join('-'), startedAt: Date.now() };
}

/** Sends one request. Returns a successful response before its body has arrived. */
export async function send(
  node: string,
  url: string,
  init: RequestInit,
  silenceMaxMs = SILENCE_MAX_MS,
): Promise<Response> {
  const silence = new AbortController();
  const timer = setTimeout(() => silence.abort(), silenceMaxMs);
  const signal = init.signal ? AbortSignal.any([init.signal, silence.signal]) : silence.signal;
  try {
    // Without `no-store`, a browser holds a request back while an equal one is open in another tab.
    const response = await fetch(url, { ...init, signal, credentials: 'include', cache: 'no-store' });
    setClockFrom(response);
    if (response.headers.has('orc-node')) noteLeader(response.headers.has('orc-leader'));
    if (!response.ok) throw await refusal(response);
    nodeAnswered(node);
    return response;
  } catch (error) {
    if (error instanceof ApiError) nodeAnswered(node);
    else if (!init.signal?.aborted) nodeIsSilent(node);
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

async function read(response: Response, options?: { isExact: boolean }): Promise<unknown> {
  const text = await response.text();
  if (text === '') return undefined;
  return /[/+]json\b/.test(response.headers.get('content-type') ?? '') ? parseJson(text, options) : text;
}

async function refusal(response: Response): Promise<Error> {
  const { status } = response;
  const body = await read(response);
  if (isObject(body) && 'code' in body) return new ApiError(body as Api<'Problem'>);
  // A proxy answers with one of these statuses while its node is down.
  if (status >= 502) return new Error(`status ${status}`);
  return new ApiError({ code: 'UNEXPECTED', status, detail: `the server answered with status ${status}` });
}

function unreachable(method: Method): ApiError {
  const hint =
    method === 'get'
      ? 'check the connection; this page keeps trying'
      : 'the change may have taken effect: check that before you repeat it';
  return new ApiError({ code: 'UNREACHABLE', detail: 'no node answers', hint, retryable: true });
}
