// The newest events of a filter: one page, continued by the stream without a gap.

import { signal } from '@preact/signals';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { api } from '../../api/client';
import { useLive } from '../../api/live';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';

const FIRST_EVENTS = 200;
const EVENTS_MAX = 2000;
/** A busy cluster records thousands of events a second, so they are rendered in batches. */
const RENDER_EVERY_MS = 250;

export type EventFilter = Record<'types' | 'run' | 'component', string>;

/** New events are held back while `isHeld` returns true, or until `release` is called. */
export function useTail(filter: EventFilter | false, isHeld: () => boolean) {
  const tail = useMemo(() => new Tail(), [JSON.stringify(filter)]);
  const { data: since, error } = useLoad(filter && [filter], () => tail.start(filter || undefined), {
    everyMs: 5000,
  });
  const subscription = {
    ...filter,
    since,
    onEvent: (event: Api<'Event'>) => tail.add(event),
    onGap: () => tail.noteGap(),
  };
  useLive(since === undefined ? undefined : subscription);
  const latest = useRef(isHeld);
  latest.current = isHeld;
  useEffect(() => {
    const timer = setInterval(() => (latest.current() ? tail.hold() : tail.release()), RENDER_EVERY_MS);
    return () => clearInterval(timer);
  }, [tail]);
  return {
    query: { data: tail.shown.value, error },
    heldCount: tail.heldCount.value,
    hasGap: tail.hasGap.value,
    release: () => tail.release(),
  };
}

class Tail {
  /** Newest first. */
  readonly shown = signal<Api<'Event'>[] | undefined>(undefined);
  readonly heldCount = signal(0);
  readonly hasGap = signal(false);
  #since?: number;
  /** Oldest first. */
  #held: Api<'Event'>[] = [];
  #receivedCount = 0;

  /** Returns the position at which the stream must begin. Once it has succeeded, it makes no further call. */
  async start(filter: EventFilter | undefined): Promise<number> {
    if (this.#since !== undefined) return this.#since;
    const page = await api.get('/events', { query: { ...filter, sort: '-seq', limit: FIRST_EVENTS } });
    this.shown.value = page.items;
    this.#since = Math.max(page.lastSeq, page.items[0]?.seq ?? 0);
    return this.#since;
  }

  add(event: Api<'Event'>): void {
    this.#receivedCount++;
    if (this.#held.push(event) === 2 * EVENTS_MAX) this.#held.splice(0, EVENTS_MAX);
  }

  noteGap(): void {
    this.hasGap.value = true;
  }

  hold(): void {
    this.heldCount.value = this.#receivedCount;
  }

  release(): void {
    if (this.#receivedCount === 0) return;
    this.shown.value = [...this.#held.reverse(), ...(this.shown.value ?? [])].slice(0, EVENTS_MAX);
    this.#held = [];
    this.#receivedCount = 0;
    this.hold();
  }
}
