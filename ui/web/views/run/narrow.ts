import { signal } from '@preact/signals';

const query = matchMedia('(width < 720px)');

/** Whether the window is that of a phone, where a run shows a list of steps instead of its graph. */
export const isNarrow = signal(query.matches);

query.addEventListener('change', () => {
  isNarrow.value = query.matches;
});
