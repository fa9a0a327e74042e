// Finds views, workflows, runs and the actions of the current view by name or id.

import { useState } from 'preact/hooks';
import { useQuery } from '../api/query';
import { isLimitedToRepos, may } from '../api/session';
import { closeDialog, Dialog } from '../kit/Dialog';
import { link, navigate } from './location';
import { theme } from './preferences';
import { allowedSections } from './sections';

const ENTRIES_MAX = 12;

interface Entry {
  kind: string;
  text: string;
  run: () => void;
}

export function Palette() {
  const [typed, setTyped] = useState('');
  const [position, setPosition] = useState<number | undefined>(undefined);
  const entries = useEntries(typed.trim()).slice(0, ENTRIES_MAX);
  // An action changes something, so Enter runs it only after a person has moved to it.
  const chosen = Math.min(position ?? (entries[0]?.kind === 'Action' ? -1 : 0), entries.length - 1);
  const choose = (entry: Entry | undefined) => {
    if (!entry) return;
    closeDialog();
    entry.run();
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === 'Enter') choose(entries[chosen]);
    else if (event.key === 'ArrowDown') setPosition((chosen + 1) % entries.length || 0);
    else if (event.key === 'ArrowUp')
      setPosition((Math.max(chosen, 0) + entries.length - 1) % entries.length || 0);
    else if (event.key === 'Escape') closeDialog();
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Go to">
      <div class="palette stack">
        <input
          role="combobox"
          aria-label="A view, a workflow, an id or an action"
          placeholder="A view, a workflow, an id or an action"
          aria-expanded={entries.length > 0}
          aria-controls="palette-entries"
          aria-activedescendant={chosen < 0 ? undefined : `palette-${chosen}`}
          onInput={(event) => {
            setTyped(event.currentTarget.value);
            setPosition(undefined);
          }}
          onKeyDown={onKeyDown}
        />
        <div id="palette-entries" role="listbox" aria-label="Matches" hidden={entries.length === 0}>
          {entries.map((entry, index) => (
            // biome-ignore lint/a11y/useKeyWithClickEvents: the input above handles the keys
            <div
              key={index}
              id={`palette-${index}`}
              role="option"
              tabIndex={-1}
              aria-selected={index === chosen}
              onClick={() => choose(entry)}
            >
              <span class="grow clip">{entry.text}</span> <span class="muted">{entry.kind}</span>
            </div>
          ))}
        </div>
        {entries.length === 0 && <p class="empty">Nothing matches.</p>}
      </div>
    </Dialog>
  );
}

function useEntries(typed: string): Entry[] {
  const once = { everyMs: Infinity };
  const workflows = useQuery('/workflows', may('read') && { query: { limit: 500 } }, once).data?.items ?? [];
  const search = (may('read') || isLimitedToRepos()) && typed.length > 2 && { query: { q: typed, limit: 5 } };
  const runs = useQuery('/runs', search, once).data?.items ?? [];
  const to = (kind: string, text: string, href: string) => ({ kind, text, run: () => navigate(href) });
  const buttons = document.querySelectorAll<HTMLElement>('.page-header .button[aria-disabled=false]');
  const actions = [...buttons].map((button) => ({
    kind: 'Action',
    text: button.textContent,
    run: () => button.click(),
  }));
  const matches = ({ text }: Entry) => text.toLowerCase().includes(typed.toLowerCase());
  const named: Entry[] = [
    ...allowedSections().map(({ title, path }) => to('View', title, link([path]))),
    ...workflows.map(({ name }) => to('Workflow', name, link(['workflows', name]))),
    ...(['light', 'dark', 'system'] as const).map((name) => ({
      kind: 'Setting',
      text: `Theme: ${name}`,
      run: () => {
        theme.value = name;
      },
    })),
  ];
  return [
    ...(typed.startsWith('run_') ? [to('Run', typed, link(['runs', typed]))] : []),
    ...(typed.startsWith('task_') ? [to('Task', typed, link(['tasks'], { task: typed }))] : []),
    ...named.filter(matches),
    ...runs.map((run) => to('Run', `${run.title ?? run.workflow} · ${run.id}`, link(['runs', run.id ?? '']))),
    ...actions.filter(matches),
  ];
}
