import { signal } from '@preact/signals';
import { timeZone } from '../app/preferences';
import { duration, relativeTime } from '../format/text';

/** The time, once a second. */
export const now = signal(Date.now());
setInterval(() => {
  if (!document.hidden) now.value = Date.now();
}, 1000);

type Instant = string | number | null | undefined;

/** `2026-11-22 04:11:08.250` in the chosen time zone. Slice it for a shorter form. */
export function clockTime(at: string | number): string {
  const date = new Date(at);
  const offset = timeZone.value === 'utc' ? 0 : date.getTimezoneOffset() * 60_000;
  return new Date(date.getTime() - offset).toISOString().slice(0, -1).replace('T', ' ');
}

export function absoluteTime(at: string | number): string {
  return clockTime(at).slice(0, -4) + (timeZone.value === 'utc' ? ' UTC' : '');
}

/** The time of day to the millisecond, with the date as its tooltip. */
export function ClockTime({ at }: { at: string }) {
  return (
    <time class="number muted" dateTime={at} title={absoluteTime(at)}>
      {clockTime(at).slice(11)}
    </time>
  );
}

/** A relative time that ticks, with the absolute time as its tooltip. */
export function Time({ at }: { at: Instant }) {
  if (!at) return <span class="muted">–</span>;
  const date = new Date(at);
  return (
    <time dateTime={date.toISOString()} title={absoluteTime(at)}>
      {relativeTime(date.getTime(), now.value)}
    </time>
  );
}

/** The time between two instants. It ticks while there is no end. */
export function Elapsed({ from, to }: { from: Instant; to?: Instant }) {
  if (!from) return <span class="muted">–</span>;
  return (
    <span class="number">{duration(new Date(to ?? now.value).getTime() - new Date(from).getTime())}</span>
  );
}
