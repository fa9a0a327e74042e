// The selected runs of a list, the check boxes that change them, and the actions on them.

import type { Signal } from '@preact/signals';
import { may } from '../../api/session';
import { count, counted, words } from '../../format/text';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { toastError } from '../../kit/Toasts';
import type { Column } from '../../kit/VirtualTable';
import { DryRun } from './BulkDialogs';
import { ACTIONS, type Action, canApply, type Job, mayApply, planBatch, planRows, whyNoBatch } from './bulk';
import type { Run, RunList } from './run-list';

/** The ids of rows, or every run that matches the filter. */
export type Selection = Signal<ReadonlySet<string> | 'all'>;

interface Props {
  list: RunList;
  selection: Selection;
}

export function selectedRuns({ list, selection }: Props): Run[] {
  const [ids, rows = []] = [selection.value, list.shown.value?.rows];
  if (ids === 'all') return rows;
  return ids.size === 0 ? [] : rows.filter(({ id }) => ids.has(id));
}

export function selectionColumn(props: Props): Column<Run> {
  return {
    class: 'runs-select',
    title: <SelectAll {...props} />,
    cell: (run) => <SelectRow {...props} id={run.id} />,
  };
}

function SelectAll({ list, selection }: Props) {
  const rows = list.shown.value?.rows ?? [];
  const selected = selectedRuns({ list, selection }).length;
  return (
    <label>
      <span class="screen-reader-only">Select the loaded runs</span>
      <input
        type="checkbox"
        data-testid="select-loaded"
        checked={selected === rows.length}
        indeterminate={selected > 0 && selected < rows.length}
        onChange={() => {
          selection.value = new Set(selected > 0 ? [] : rows.map(({ id }) => id));
        }}
      />
    </label>
  );
}

function SelectRow({ id, ...props }: Props & { id: string }) {
  const { selection } = props;
  const toggle = () => {
    const ids = new Set(selectedRuns(props).map((run) => run.id));
    if (!ids.delete(id)) ids.add(id);
    selection.value = ids;
  };
  const isSelected = selection.value === 'all' || selection.value.has(id);
  return <input type="checkbox" aria-label={`Select ${id}`} checked={isSelected} onChange={toggle} />;
}

/** The number of runs, or else the selection with its actions. */
export function SelectionBar({ list, selection }: Props) {
  const { rows = [], next, total = next ? undefined : rows.length } = list.shown.value ?? {};
  const runs = selectedRuns({ list, selection });
  const isAll = selection.value === 'all';
  const matching = total === undefined ? 'all matching runs' : `all ${count(total)} matching runs`;
  const clear = () => {
    selection.value = new Set();
  };
  const onStart = (job: Job) => {
    clear();
    job.ended.then(() => list.restart()).catch(toastError);
  };
  const dryRun = async (action: Action) => {
    const ids = new Set(runs.map(({ id }) => id));
    const plan = await (isAll && action !== 'rerun' ? planBatch(action, list) : planRows(action, list, ids));
    openDialog(<DryRun action={action} plan={plan} onStart={onStart} />);
  };
  const whyNot = (action: Action) =>
    isAll
      ? action === 'rerun' && 'A batch cannot rerun. Select rows instead'
      : !runs.some((run) => canApply(action, run)) &&
        `No selected run is ${ACTIONS[action].statuses.join(' or ').replace('_', ' ')}`;
  const actions = (Object.keys(ACTIONS) as Action[]).filter((action) =>
    runs.some((run) => mayApply(action, run)),
  );
  return (
    <div class="runs-toolbar row">
      <span class={runs.length > 0 ? '' : 'muted'} data-testid="run-count">
        {runs.length > 0
          ? `Selected ${isAll ? matching : counted(runs.length, 'run')}`
          : list.shown.value && (total === undefined ? `${count(rows.length)}+ runs` : counted(total, 'run'))}
      </span>
      {runs.length > 0 && next && !isAll && may('operate') && (
        <Button
          id="select-matching"
          unavailable={whyNoBatch(list)}
          onClick={() => {
            selection.value = 'all';
          }}
        >
          Select {matching}
        </Button>
      )}
      {runs.length > 0 && (
        <Button id="select-none" onClick={clear}>
          Clear
        </Button>
      )}
      <span class="grow" />
      {actions.map((action) => (
        <Button
          key={action}
          id={`bulk-${action}`}
          kind={action === 'terminate' || action === 'delete' ? 'danger' : undefined}
          unavailable={whyNot(action)}
          onClick={() => dryRun(action)}
        >
          {words(action)}
        </Button>
      ))}
    </div>
  );
}
