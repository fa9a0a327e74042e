import { useState } from 'preact/hooks';
import type { Api } from '../../api/types';
import { words } from '../../format/text';
import { ValueDiff } from './ValueDiff';

/** In a longer list, the reader opens the keys of interest. */
export const OPEN_CHANGES_MAX = 20;

/** Keys that differ, each with its two values. */
export function Changes({ changes }: { changes: Api<'KeyDifference'>[] }) {
  return (
    <div class="stack state-changes">
      {changes.map((change) => (
        <Change key={change.key} change={change} startsOpen={changes.length <= OPEN_CHANGES_MAX} />
      ))}
    </div>
  );
}

function Change({ change, startsOpen }: { change: Api<'KeyDifference'>; startsOpen: boolean }) {
  const [isOpen, setOpen] = useState(startsOpen);
  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code>{change.key}</code> <span class="label">{words(change.change)}</span>
      </summary>
      {isOpen && <ValueDiff label={`Changes of ${change.key}`} before={change.before} after={change.after} />}
    </details>
  );
}
