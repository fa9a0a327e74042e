import { useState } from 'preact/hooks';
import { Field } from './Field';

/** The names of the levels 1 to 5. */
const NAMES = ['Low', 'Normal', 'High', 'Critical', 'Urgent'];
const NORMAL = 2;

export function Priority({ level }: { level: number }) {
  return <span class={level > NORMAL ? '' : 'muted'}>{NAMES[level - 1]}</span>;
}

/** The field `priority` of a form. Its value is a level, or 0 for the choice that `unset` names. */
export function PriorityField({ level = NORMAL, unset }: { level?: number; unset?: string }) {
  const [chosen, choose] = useState(unset ? 0 : level);
  return (
    <Field label="Priority">
      <select name="priority" value={chosen} onChange={(event) => choose(Number(event.currentTarget.value))}>
        {unset && <option value={0}>{unset}</option>}
        {NAMES.map((name, index) => (
          <option key={name} value={index + 1}>
            {name}
          </option>
        ))}
      </select>
    </Field>
  );
}
