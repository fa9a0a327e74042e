// One modal dialog at a time. The browser traps the focus in it, and returns the focus afterwards.

import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { capitalized } from '../format/text';
import { Field } from './Field';
import { ErrorNotice } from './Notice';
import { toastError } from './Toasts';

const shown = signal<{ key: number; content: ComponentChildren } | undefined>(undefined);
let lastKey = 0;

/** Shows a `Dialog` or `FormDialog` in place of the current one. */
export function openDialog(content: ComponentChildren): void {
  shown.value = { key: ++lastKey, content };
}

export function closeDialog(): void {
  document.querySelector('dialog')?.close();
  shown.value = undefined;
}

export function DialogHost() {
  return shown.value ? <div key={shown.value.key}>{shown.value.content}</div> : null;
}

export function Dialog(props: { title: string; wide?: boolean; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog
      ref={dialog}
      class={props.wide ? 'wide' : ''}
      aria-labelledby="dialog-title"
      onCancel={closeDialog}
    >
      <h2 id="dialog-title">{props.title}</h2>
      {props.children}
      <button type="button" class="close" aria-label="Close" onClick={closeDialog}>
        ×
      </button>
    </dialog>
  );
}

interface FormProps {
  title: string;
  /** The text of the submit button, whose `data-testid` is `submit`. */
  submit: string;
  danger?: boolean;
  wide?: boolean;
  /** A word that must be typed first. Only for actions that are costly and cannot be undone. */
  typeToConfirm?: string;
  /** Why the form cannot be submitted now. */
  unavailable?: string | false;
  /** The dialog closes afterwards, unless this fails or opens another dialog. */
  onSubmit: (value: (name: string) => string, form: FormData) => unknown;
  children?: ComponentChildren;
}

export function FormDialog(props: FormProps) {
  const { typeToConfirm, unavailable } = props;
  const [{ isBusy, error }, setState] = useState<{ isBusy?: boolean; error?: unknown }>({});
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    if (isBusy || unavailable) return;
    const [form, own] = [new FormData(event.target as HTMLFormElement), shown.peek()];
    const value = (name: string) => String(form.get(name) ?? '');
    setState({ isBusy: true });
    try {
      if (typeToConfirm && value('confirmation').trim() !== typeToConfirm) {
        throw new Error(`type \`${typeToConfirm}\` to confirm`);
      }
      await props.onSubmit(value, form);
      if (shown.peek() === own) closeDialog();
    } catch (error) {
      if (shown.peek() === own) setState({ error });
      else toastError(error);
    }
  };
  return (
    <Dialog title={props.title} wide={props.wide}>
      <form class="stack" onSubmit={submit}>
        {props.children}
        {typeToConfirm && (
          <Field label={`Type “${typeToConfirm}” to confirm`}>
            <input name="confirmation" autocomplete="off" autocapitalize="none" required />
          </Field>
        )}
        {error !== undefined && <ErrorNotice error={error} />}
        <div class="row end">
          <button type="button" class="button" onClick={closeDialog}>
            Back
          </button>
          <button
            type="submit"
            class={`button primary ${props.danger ? 'danger' : ''}`}
            data-testid="submit"
            aria-disabled={Boolean(isBusy || unavailable)}
            title={unavailable ? capitalized(unavailable) : undefined}
          >
            {props.submit}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
