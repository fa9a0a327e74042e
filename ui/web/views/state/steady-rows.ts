// Holds back refreshed data while the pointer moves over a list, because new rows would shift the others.

import { signal } from '@preact/signals';
import { useRef } from 'preact/hooks';
import { writeCount } from '../../api/client';
import type { Query } from '../../api/query';

const POINTER_REST_MS = 2000;

const isPointing = signal(false);
let restTimer: number | undefined;

/** The `onPointerMove` of a list. */
export function holdRows(): void {
  isPointing.value = true;
  clearTimeout(restTimer);
  restTimer = setTimeout(() => {
    isPointing.value = false;
  }, POINTER_REST_MS);
}

/** The query as it was before the pointer moved. The result of this page's own write is shown at once. */
export function useSteady<T>(query: Query<T>): Query<T> {
  const writes = writeCount.peek();
  const shown = useRef({ query, writes });
  const isHeld = isPointing.value && shown.current.query.data && shown.current.writes === writes;
  if (!isHeld && shown.current.query !== query) shown.current = { query, writes };
  return shown.current.query;
}
