import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { may, type Need, type Scope } from '../api/session';
import { capitalized } from '../format/text';
import { toastError } from './Toasts';

interface Props {
  /** The `data-testid` of the action. */
  id: string;
  /** The button is not shown unless the token covers this need within `scope`. */
  need?: Need;
  scope?: Scope;
  /** Why the action cannot work now. The button is then disabled, and gives this reason. */
  unavailable?: string | false;
  kind?: 'primary' | 'danger';
  /** The accessible name, if the text is not enough, as in the rows of a table. */
  label?: string;
  /** The button ignores clicks until a returned promise settles, and reports its error. */
  onClick: () => unknown;
  children: ComponentChildren;
}

export function Button({ id, need, scope, unavailable, kind, label, onClick, children }: Props) {
  const [isBusy, setBusy] = useState(false);
  if (need && !may(need, scope)) return null;
  const click = async (event: MouseEvent) => {
    // The first click of a double click may have moved another button under the pointer.
    if (event.detail > 1) return;
    // Touch screens show no tooltip.
    if (unavailable) return toastError(unavailable);
    if (isBusy) return;
    setBusy(true);
    try {
      await onClick();
    } catch (error) {
      toastError(error);
    }
    setBusy(false);
  };
  return (
    <button
      type="button"
      class={`button ${kind ?? ''}`}
      data-testid={id}
      aria-label={label}
      aria-disabled={Boolean(unavailable) || isBusy}
      title={unavailable ? capitalized(unavailable) : undefined}
      onClick={click}
    >
      {children}
    </button>
  );
}
