// Controls of forms and filters.

import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { parseJson, prettyJson } from '../api/json';
import { param, setParams } from '../app/location';
import { words } from '../format/text';
import { messageOf } from './Notice';

const TYPING_PAUSE_MS = 250;

/** A label around one control. */
export function Field(props: { label: string; hint?: ComponentChildren; children: ComponentChildren }) {
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the control is the child
    <label class="field">
      <span class="field-label">{props.label}</span>
      {props.children}
      {props.hint && <span class="hint">{props.hint}</span>}
    </label>
  );
}

/** A line for names or patterns, which a browser must not complete or correct. */
export function TextField(props: {
  label: string;
  name: string;
  value?: string;
  hint?: string;
  required?: boolean;
}) {
  const { label, hint, value, ...input } = props;
  return (
    <Field label={label} hint={hint}>
      <input {...input} defaultValue={value} autocomplete="off" autocapitalize="none" spellcheck={false} />
    </Field>
  );
}

/** The values of a text in which commas separate them. */
export function listValue(text: string): string[] {
  return text
    .split(',')
    .map((value) => value.trim())
    .filter(Boolean);
}

/** The field `reason` of a dialog that stops work. */
export function ReasonField() {
  return (
    <Field label="Reason (optional)">
      <input name="reason" autocomplete="off" />
    </Field>
  );
}

/** A text area for JSON. Read it with `jsonValue`. */
export function JsonField(props: { label: string; name: string; value?: unknown; hint?: string }) {
  const text = props.value === undefined ? '' : prettyJson(props.value);
  const rows = Math.min(Math.max(text.split('\n').length + 1, 4), 16);
  return (
    <Field label={props.label} hint={props.hint}>
      <textarea class="mono" name={props.name} rows={rows} spellcheck={false} defaultValue={text} />
    </Field>
  );
}

/** Parses what a person typed. An empty text has no value. */
export function jsonValue(label: string, text: string, options?: { isExact: boolean }): unknown {
  try {
    return text.trim() === '' ? undefined : parseJson(text, options);
  } catch (error) {
    throw new Error(`${label} is not JSON (${messageOf(error)}). Put text in double quotes`);
  }
}

/** A text filter that is kept in the address as the parameter `name`. The key `/` focuses the first one. */
export function TextFilter({ name, label }: { name: string; label: string }) {
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef<number | undefined>(undefined);
  const value = param(name);
  useEffect(() => {
    if (input.current && input.current.value.trim() !== value) input.current.value = value;
    return () => clearTimeout(timer.current);
  }, [value]);
  const onInput = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setFilter(name, input.current?.value.trim()), TYPING_PAUSE_MS);
  };
  return (
    <input ref={input} type="search" aria-label={label} placeholder={label} onInput={onInput} data-filter />
  );
}

/** A choice that is kept in the address. `options` are values, or values with their labels. */
export function SelectFilter(props: {
  name: string;
  label: string;
  /** The label of the empty choice, such as `Any status`. */
  any: string;
  options: readonly (string | readonly [string, string])[];
}) {
  const value = param(props.name);
  const options = props.options.map((option) =>
    typeof option === 'string' ? [option, words(option)] : option,
  );
  // A link may contain a value that the list does not offer.
  if (value && !options.some(([known]) => known === value)) options.push([value, value]);
  return (
    <select
      aria-label={props.label}
      value={value}
      onChange={(event) => setFilter(props.name, event.currentTarget.value)}
    >
      <option value="">{props.any}</option>
      {options.map(([option, label]) => (
        <option key={option} value={option}>
          {label}
        </option>
      ))}
    </select>
  );
}

/** A cursor is only valid with the filters of its first page. */
function setFilter(name: string, value: string | undefined): void {
  setParams({ [name]: value, cursor: '' });
}
