// The event stream of a tab. Its filter follows the view, and it resumes on any node.

import { effect, signal } from '@preact/signals';
import { createParser } from 'eventsource-parser';
import { useEffect, useRef } from 'preact/hooks';
import { ApiError, apiUrl, send } from './client';
import { parseJson } from './json';
import { backOff, currentNode, leaveNode } from './nodes';
import { identity, isLimitedToRepos } from './session';
import type { Api } from './types';

/** A node sends a heartbeat every 15 s. */
const SILENCE_MAX_MS = 35_000;

export interface Subscription {
  /** Patterns, separated by commas: `workflow.*,step.*`. */
  types?: string;
  run?: string;
  key?: string;
  component?: string;
  /** Starts after this event instead of now. */
  since?: number;
  /** Receives each event once and in order. Without it, events make the view's queries load again. */
  onEvent?: (event: Api<'Event'>) => void;
  /** Reports that events were deleted before the stream reached them. */
  onGap?: () => void;
}

/** Counts the reasons to load again: events, and new connections that may have missed some. */
export const changeCount = signal(0);
export const isLive = signal(false);

/** A browser opens at most six connections to a node, so a hidden tab gives up its stream. */
export const isVisible = signal(!document.hidden);
document.addEventListener('visibilitychange', () => {
  isVisible.value = !document.hidden;
});

/** Follows events while the view is shown. A view calls this once; its parts never do. */
export function useLive(subscription: Subscription | undefined): void {
  const latest = useRef(subscription);
  latest.current = subscription;
  const isAllowed = identity.value !== undefined && (!isLimitedToRepos() || subscription?.run !== undefined);
  useEffect(() => {
    if (!latest.current || !isAllowed) return;
    const { onEvent, onGap, since, ...filter } = latest.current;
    const stream: Stream = {
      filter,
      position: since,
      onEvent: (event) => (onEvent ? latest.current?.onEvent?.(event) : changeCount.value++),
      onGap: () => latest.current?.onGap?.(),
    };
    return effect(() => {
      // Loading again is cheaper than replaying what happened while the tab was hidden.
      if (!isVisible.value && !onEvent) stream.position = undefined;
      if (!isVisible.value) return;
      const closing = new AbortController();
      follow(stream, closing.signal);
      return () => closing.abort();
    });
  }, [JSON.stringify(subscription), isAllowed]);
}

interface Stream {
  filter: object;
  /** The `seq` of the last event. */
  position?: number;
  onEvent: (event: Api<'Event'>) => void;
  onGap: () => void;
}

async function follow(stream: Stream, closed: AbortSignal): Promise<void> {
  for (let failures = 1; !closed.aborted; failures++) {
    const [node, startedAt] = [currentNode.peek(), Date.now()];
    try {
      await readFrom(node, stream, closed);
    } catch (error) {
      // Queries still load at intervals if the token does not allow this stream.
      if (error instanceof ApiError && !error.problem.retryable && error.problem.status !== 401) return;
    }
    if (closed.aborted) return;
    if (Date.now() - startedAt > 5000) failures = 1;
    leaveNode(node);
    await backOff(failures);
  }
}

/** Reads until the stream ends, falls silent, or a call has found that its node is lost. */
async function readFrom(node: string, stream: Stream, closed: AbortSignal): Promise<void> {
  const lost = new AbortController();
  const stopWatching = currentNode.subscribe((current) => current !== node && lost.abort());
  const parser = createParser({
    onEvent({ event: kind, data }) {
      if (kind === 'reset') {
        stream.position = (parseJson(data) as Api<'StreamReset'>).firstSeq - 1;
        stream.onGap();
        changeCount.value++;
      } else {
        const event = parseJson(data) as Api<'Event'>;
        stream.position = event.seq;
        stream.onEvent(event);
      }
    },
  });
  let timer: number | undefined;
  try {
    const url = apiUrl('/events/stream', { query: { ...stream.filter, since: stream.position } });
    const response = await send(node, url, { signal: AbortSignal.any([closed, lost.signal]) });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    isLive.value = true;
    changeCount.value++;
    for (;;) {
      timer = setTimeout(() => lost.abort(), SILENCE_MAX_MS);
      const text = (await reader?.read())?.value;
      clearTimeout(timer);
      if (text === undefined) return;
      parser.feed(text);
    }
  } finally {
    clearTimeout(timer);
    stopWatching();
    isLive.value = false;
  }
}
