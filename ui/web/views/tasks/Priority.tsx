import { useState } from 'preact/hooks';
import { Field } from '../../kit/Field';

/** The names of the levels 1 to 5. */
const NAMES = ['Low', 'Normal', 'High', 'Critical', 'Urgent'];
const NORMAL = 2;

export function Priority({ level }: { level: number }) {
  return <span class={level > NORMAL ? '' : 'muted'}>{NAMES[level - 1]}</span>;
}

/** The field `priority` of a form. Its value is a level. */
export function PriorityField({ level = NORMAL }: { level?: number }) {
  const [chosen, choose] = useState(level);
  return (
    <Field label="Priority">
      <select name="priority" value={chosen} onChange={(event) => choose(Number(event.currentTarget.value))}>
        {NAMES.map((name, index) => (
          <option key={name} value={index + 1}>
            {name}
          </option>
        ))}
      </select>
    </Field>
  );
}
