// Choices that this browser remembers.

import { effect, type Signal, signal } from '@preact/signals';

export const theme = remembered<'system' | 'light' | 'dark'>('theme', 'system');
export const timeZone = remembered<'local' | 'utc'>('timeZone', 'local');
export const density = remembered<'normal' | 'compact'>('density', 'normal');
/** Shortcuts of one letter can be turned off, because speech input triggers them by accident. */
export const shortcuts = remembered<'on' | 'off'>('shortcuts', 'on');

effect(() => {
  Object.assign(document.documentElement.dataset, { theme: theme.value, density: density.value });
});

/** The height of a table row in pixels, as `--row` in the styles. */
export function rowHeight(): number {
  return density.value === 'compact' ? 28 : 36;
}

/** A signal that is kept in `localStorage`, where the browser allows that. */
export function remembered<T>(name: string, initial: T): Signal<T> {
  const key = `orc.${name}`;
  const choice = signal(initial);
  try {
    choice.value = JSON.parse(localStorage.getItem(key) ?? 'null') ?? initial;
    choice.subscribe((value) => localStorage.setItem(key, JSON.stringify(value)));
  } catch {
    // The choice then lasts until the page is closed.
  }
  return choice;
}
