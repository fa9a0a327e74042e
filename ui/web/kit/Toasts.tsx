import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { ErrorNotice, Notice } from './Notice';

interface Toast {
  id: number;
  content: ComponentChildren;
}

const TOASTS_MAX = 3;
const toasts = signal<Toast[]>([]);
let lastId = 0;

/** Reports the result of an action for a few seconds. */
export function toast(message: ComponentChildren, undo?: () => Promise<unknown>): void {
  const id = show(
    <Notice tone="ok">
      {message}{' '}
      {undo && (
        <button type="button" class="link" onClick={() => undo().then(() => dismiss(id), toastError)}>
          Undo
        </button>
      )}
    </Notice>,
  );
  setTimeout(() => dismiss(id), undo ? 12_000 : 6000);
}

/** Reports an error until it is dismissed. */
export function toastError(error: unknown): void {
  show(<ErrorNotice error={error} />);
}

export function Toasts() {
  return (
    <section class="toasts" aria-label="Results of actions" aria-live="polite" data-testid="toasts">
      {toasts.value.map(({ id, content }) => (
        <div class="toast" key={id}>
          {content}
          <button type="button" class="close" aria-label="Dismiss" onClick={() => dismiss(id)}>
            ×
          </button>
        </div>
      ))}
    </section>
  );
}

function show(content: ComponentChildren): number {
  toasts.value = [...toasts.value, { id: ++lastId, content }].slice(-TOASTS_MAX);
  return lastId;
}

function dismiss(id: number): void {
  toasts.value = toasts.value.filter((shown) => shown.id !== id);
}
