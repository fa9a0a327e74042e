import { useState } from 'preact/hooks';
import { hasCode } from '../../api/answers';
import { FormDialog } from '../../kit/Dialog';
import { Field, JsonField, jsonValue } from '../../kit/Field';
import { absoluteTime } from '../../kit/Time';
import { ValueDiff } from './ValueDiff';
import { type Entry, readKey, remainingTtl, writeKey } from './writes';

interface Props {
  /** The entry to edit. Without it, the dialog creates a key. */
  entry?: Entry;
  /** The name that a new key starts with. */
  name?: string;
  onCreated?: (key: string) => void;
}

export function EditKey({ entry, name, onCreated }: Props) {
  // After a conflict, the next save replaces the entry that the dialog has then shown.
  const [conflict, setConflict] = useState<{ key: string; found?: Entry } | undefined>(undefined);
  const seenOf = (key: string | undefined) => (conflict && conflict.key === key ? conflict.found : entry);
  const save = async (field: (name: string) => string) => {
    const [key, typedTtl] = [entry?.key ?? field('key').trim(), field('ttl').trim()];
    const [seen, value] = [seenOf(key), jsonValue('The value', field('value'), { isExact: true })];
    if (value === undefined)
      throw new Error('the value is empty: write JSON, such as `null`, `1` or `"text"`');
    const ttl = typedTtl === 'never' ? undefined : typedTtl || remainingTtl(seen);
    try {
      await writeKey(key, { value, ttl }, seen);
    } catch (error) {
      if (!hasCode(error, 'STATE_VERSION_CONFLICT')) throw error;
      const found = await readKey(key);
      setConflict({ key, found });
      const cause = found ? `is now at version ${found.version}` : 'has been deleted';
      throw new Error(`nothing was saved, because \`${key}\` ${cause}. Save again to overwrite that change`);
    }
    onCreated?.(key);
  };
  const expiresAt = seenOf(entry?.key ?? conflict?.key)?.expiresAt;
  const expiry = expiresAt
    ? `If this is empty, the key still expires at ${absoluteTime(expiresAt)}. “never” removes the expiry.`
    : 'Such as 10m or 7d. If this is empty, the key does not expire.';
  return (
    <FormDialog title={entry ? `Edit ${entry.key}` : 'New key'} submit="Save" wide onSubmit={save}>
      {!entry && (
        <Field label="Key" hint="Parts separated by dots, such as app.version.">
          <input
            class="mono"
            name="key"
            defaultValue={name}
            autocomplete="off"
            autocapitalize="none"
            required
          />
        </Field>
      )}
      <JsonField label="Value (JSON)" name="value" value={entry?.value} />
      <Field label="Expires after" hint={expiry}>
        <input name="ttl" autocomplete="off" autocapitalize="none" />
      </Field>
      {conflict && (
        <>
          <h3>The other change</h3>
          <ValueDiff label={`The other change of ${conflict.key}`} before={entry} after={conflict.found} />
        </>
      )}
    </FormDialog>
  );
}
