// Media queries as signals.

import { type ReadonlySignal, signal } from '@preact/signals';

/** Whether the window is that of a phone. The styles use the same width. */
export const isNarrow = matches('(width < 720px)');
export const prefersDark = matches('(prefers-color-scheme: dark)');

function matches(text: string): ReadonlySignal<boolean> {
  const query = matchMedia(text);
  const result = signal(query.matches);
  query.addEventListener('change', () => {
    result.value = query.matches;
  });
  return result;
}
