// The controls of a `Form`. Use `inputsForm` or `schemaForm` to describe it, and `readForm` to read it back.

import { Field, JsonField, jsonValue } from '../../kit/Field';
import { type Form, type FormField, initialText, valuesOf } from './form';
import './forms.css';

export { inputsForm, schemaForm } from './form';

/** Keeps the names of fields apart from the other controls of a dialog. */
const PREFIX = 'field:';

const TYPE_HINTS: Record<string, string> = {
  integer: 'A whole number',
  number: 'A number',
  object: 'A JSON object',
  array: 'A JSON array',
  any: 'JSON or text',
};

/** `label` names the text area of a form without fields. */
export function InputFields({ form, label = 'Inputs' }: { form: Form; label?: string }) {
  if (!form.fields) return <JsonField label={label} name={PREFIX} value={form.value} hint="As JSON" />;
  return (
    <>
      {form.fields.map((field) => (
        <Field key={field.name} label={field.label} hint={hintOf(field)}>
          <Control field={field} />
        </Field>
      ))}
    </>
  );
}

/** The data to send, or `undefined` if a form without fields was left empty. */
export function readForm(form: Form, data: FormData): Record<string, unknown> | undefined {
  const textOf = (name: string) => String(data.get(PREFIX + name) ?? '');
  if (form.fields) return valuesOf(form.fields, textOf);
  return jsonValue('the text', textOf('')) as Record<string, unknown> | undefined;
}

function hintOf({ description, required, type, choices }: FormField): string {
  return [required && 'Required', !choices && TYPE_HINTS[type], description].filter(Boolean).join(' · ');
}

function Control({ field }: { field: FormField }) {
  const { type, required, choices } = field;
  const [name, text] = [PREFIX + field.name, initialText(field)];
  if (choices) {
    return (
      <select name={name} required={required}>
        {!(text && field.isDefault) && <option value="">{required ? 'Choose…' : 'Not set'}</option>}
        {choices.map((choice) => {
          const json = JSON.stringify(choice);
          return (
            <option key={json} value={json} selected={json === text}>
              {typeof choice === 'string' ? choice : json}
            </option>
          );
        })}
      </select>
    );
  }
  const isNested = type === 'object' || type === 'array';
  // A text area keeps the line breaks of pasted text, which an `input` would drop.
  return (
    <textarea
      class={`forms-text ${type === 'string' ? '' : 'mono'}`}
      name={name}
      required={required}
      rows={text.split('\n').length}
      defaultValue={text}
      spellcheck={false}
      autocapitalize="none"
      onKeyDown={isNested ? undefined : submitOnEnter}
    />
  );
}

function submitOnEnter(event: KeyboardEvent): void {
  if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  (event.target as HTMLTextAreaElement).form?.requestSubmit();
}
