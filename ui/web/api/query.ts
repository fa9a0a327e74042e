// Hooks that load data and keep it current: after events, after writes of this page, and at intervals.

import { effect } from '@preact/signals';
import { useEffect, useRef, useState } from 'preact/hooks';
import { call, writeCount } from './client';
import { changeCount, isVisible } from './live';
import type { Answer, Options, Route } from './types';

const EVERY_MS = 15_000;
const PAUSE_MIN_MS = 300;
const HIDDEN_EVERY_MS = 30_000;

/** After a failed refresh, a query has both its last data and the error. */
export interface Query<T> {
  data?: T;
  error?: unknown;
}

export interface Refresh {
  /** The longest time between loads. `Infinity` stops after the first success. Default: 15 s. */
  everyMs?: number;
  /** Whether events of the view's stream cause a load. Default: true. */
  live?: boolean;
}

/** Reads a route. With `false` in place of the options, the query stays empty. */
export function useQuery<R extends Route<'get'>>(
  route: R,
  options: Options<'get', R> | false = {},
  refresh?: Refresh,
): Query<Answer<'get', R>> {
  const load = (signal: AbortSignal) => call('get', route, { ...(options as object), signal });
  return useLoad(options && [route, options], load, refresh) as Query<Answer<'get', R>>;
}

/** Runs any loader. A new `key` discards the data, and `false` loads nothing. */
export function useLoad<T>(
  key: unknown[] | false,
  load: (signal: AbortSignal) => Promise<T>,
  { everyMs = EVERY_MS, live = true }: Refresh = {},
): Query<T> {
  const id = JSON.stringify(key);
  const [state, setState] = useState<Query<T> & { id?: string }>({});
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => {
    if (!key) return;
    const closing = new AbortController();
    const { signal } = closing;
    const loadOnce = async () => {
      try {
        const data = await latest.current(signal);
        if (!signal.aborted) setState({ id, data });
        if (everyMs === Infinity) closing.abort();
      } catch (error) {
        if (!signal.aborted) setState((old) => ({ ...(old.id === id && old), id, error }));
      }
    };
    keepLoading(loadOnce, { everyMs: everyMs === Infinity ? EVERY_MS : everyMs, live }, signal);
    return () => closing.abort();
  }, [id, everyMs, live]);
  return state.id === id ? state : {};
}

async function keepLoading(load: () => Promise<unknown>, refresh: Required<Refresh>, closed: AbortSignal) {
  const changes = () => `${refresh.live && changeCount.value} ${isVisible.value}`;
  while (!closed.aborted) {
    const [writes, changesBefore, startedAt] = [writeCount.value, changes(), performance.now()];
    const hasWritten = () => writeCount.value !== writes;
    await load();
    // A slow answer lengthens the pause, so that a busy cluster is not kept busier by its dashboards.
    const pause = Math.min(Math.max(PAUSE_MIN_MS, 3 * (performance.now() - startedAt)), 3000);
    await waitUntil(hasWritten, pause, closed);
    const interval = isVisible.value ? refresh.everyMs : Math.max(refresh.everyMs, HIDDEN_EVERY_MS);
    await waitUntil(() => hasWritten() || changes() !== changesBefore, interval - pause, closed);
  }
}

/** Waits until a condition on signals holds, but no longer than `timeoutMs`. */
async function waitUntil(condition: () => boolean, timeoutMs: number, closed: AbortSignal): Promise<void> {
  if (closed.aborted) return;
  let done = () => {};
  const waiting = new Promise<void>((resolve) => {
    done = resolve;
  });
  const timer = setTimeout(done, timeoutMs);
  const stopWatching = effect(() => void (condition() && done()));
  closed.addEventListener('abort', done);
  await waiting;
  closed.removeEventListener('abort', done);
  clearTimeout(timer);
  stopWatching();
}
