// Keeps lists still while the pointer aims at a row, because new rows would shift the others.

import { signal } from '@preact/signals';
import { useRef } from 'preact/hooks';
import { writeCount } from '../api/client';

/** How long rows keep their places after the pointer has stopped. */
const HOLD_MS = 3000;

/** The address at which the pointer aims at a list. Another address, such as a new filter, ends the hold. */
const aimedAt = signal('');
let timer: number | undefined;

/** The event handlers of a list. */
export const HOLDS_ROWS = { onPointerMove: hold, onPointerLeave: release };

/** `value` as it was before the pointer aimed. `content` identifies its rows, and is empty without rows. */
export function useSteady<T>(value: T, content: unknown): T {
  const latest = { value, content, writes: writeCount.peek() };
  const shown = useRef(latest);
  const isHeld = aimedAt.value === location.href && shown.current.content;
  // The user expects the change that follows their own action.
  const followsWrite = shown.current.writes !== latest.writes && shown.current.content !== content;
  if (!isHeld || followsWrite) shown.current = latest;
  return shown.current.value;
}

function hold(): void {
  aimedAt.value = location.href;
  clearTimeout(timer);
  timer = setTimeout(release, HOLD_MS);
}

function release(): void {
  aimedAt.value = '';
}
