// Shortcuts that work in every view. They find rows by `data-row`, and panels by `data-close`.

import { Dialog, openDialog } from '../kit/Dialog';
import { Facts } from '../kit/Layout';
import { link, navigate } from './location';
import { Palette } from './Palette';
import { shortcuts } from './preferences';
import { allowedSections } from './sections';

/** The keys with their descriptions and actions. */
const KEYS: Record<string, [string, () => void]> = {
  '?': ['Show the shortcuts', showShortcuts],
  '/': ['Filter', () => find('main [data-filter]')?.focus()],
  j: ['Next row', () => moveFocus(1)],
  k: ['Previous row', () => moveFocus(-1)],
  x: ['Select the row', () => focusedRow()?.querySelector<HTMLElement>('[type=checkbox]')?.click()],
  Escape: ['Close the dialog or panel', () => find('main [data-close]')?.click()],
};

export function listenToKeys(): void {
  let previous = '';
  addEventListener('keydown', (event) => {
    const action = actionFor(event, previous);
    previous = action || isTyping(event) ? '' : event.key;
    if (!action) return;
    event.preventDefault();
    action();
  });
}

export function showShortcuts(): void {
  const keys = [
    ['Ctrl K', 'Go to a view, a workflow, an id or an action'],
    ...Object.entries(KEYS).map(([key, [text]]) => [key, text]),
    ['Enter', 'Open the row'],
    ...allowedSections().map(({ key, title }) => [`g ${key}`, title]),
  ];
  openDialog(
    <Dialog title="Shortcuts">
      <Facts facts={Object.fromEntries(keys)} />
    </Dialog>,
  );
}

function actionFor(event: KeyboardEvent, previous: string): (() => void) | undefined {
  if (event.defaultPrevented || find('dialog') || !find('.shell')) return undefined;
  if (event.ctrlKey || event.metaKey) return event.key === 'k' ? () => openDialog(<Palette />) : undefined;
  if (event.altKey || isTyping(event) || (shortcuts.value === 'off' && event.key !== 'Escape'))
    return undefined;
  const section = previous === 'g' && allowedSections().find(({ key }) => key === event.key);
  return section ? () => navigate(link([section.path])) : KEYS[event.key]?.[1];
}

function isTyping(event: KeyboardEvent): boolean {
  return (event.target as Element).matches('input:not([type=checkbox]), textarea, select');
}

function moveFocus(by: number): void {
  const rows = [...document.querySelectorAll('main [data-row]')].filter((row) => row.checkVisibility());
  const focused = focusedRow();
  const row = focused ? rows[rows.indexOf(focused) + by] : rows[0];
  if (!(row instanceof HTMLElement)) return;
  const target = row.querySelector<HTMLElement>('a[href]') ?? row;
  if (target.tabIndex < 0) target.tabIndex = -1;
  target.focus();
}

function focusedRow(): Element | null | undefined {
  return document.activeElement?.closest('[data-row]');
}

function find(selector: string): HTMLElement | null {
  return document.querySelector(selector);
}
