// The view of all runs.

import { signal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useLive } from '../../api/live';
import { useLoad } from '../../api/query';
import { identity, isLimitedToRepos, may } from '../../api/session';
import { param } from '../../app/location';
import { Button } from '../../kit/Button';
import { Command } from '../../kit/Copy';
import { Card, PageHeader } from '../../kit/Layout';
import { loadFileNames } from '../repositories/file-names';
import { openStartRun } from '../workflows/StartRun';
import { loadWorkflows, unlistedPatterns } from '../workflows/stored';
import { COLUMNS } from './columns';
import { exportMatching, exportRuns } from './export';
import { Filters, filterInAddress, isFiltered } from './Filters';
import { RunRows } from './RunsTable';
import { type RunFilter, RunList } from './run-list';
import { openSaveView, SavedViews } from './SavedViews';
import { type Selection, SelectionBar, selectedRuns, selectionColumn } from './selection';

export function Runs() {
  useLive(may('read') ? { types: 'workflow.*,step.completed' } : undefined);
  const stored = useLoad([], loadWorkflows, { everyMs: 60_000, live: false });
  const workflows = unlistedPatterns().length > 0 ? [] : (stored.data ?? []).map(({ name }) => name);
  const repo = param('repo');
  const needsNoFilter = may('read') || isLimitedToRepos();
  const files = useLoad(needsNoFilter && [repo], (signal) => loadFileNames(repo, signal), {
    everyMs: 300_000,
    live: false,
  });
  // Without choices, the filter takes any name as text.
  const choices = files.data?.isComplete === false ? [] : [...workflows, ...(files.data?.names ?? [])];
  const filter = filterInAddress();
  // A token that is limited to workflows must name those whose runs it lists.
  if (!needsNoFilter) filter.workflow ??= stored.data?.map(({ name }) => name).join();
  const key = JSON.stringify(filter);
  const table = useMemo(() => newTable(filter), [key]);
  const { list, selection } = table;
  const exportList = () => {
    const runs = selection.value === 'all' ? [] : selectedRuns(table);
    return runs.length > 0 ? exportRuns(runs) : exportMatching(filter);
  };
  const canList = needsNoFilter || Boolean(filter.workflow);
  return (
    <div class="runs-page stack">
      <PageHeader title="Runs" details={<SavedViews />}>
        <Button id="save-view" onClick={openSaveView}>
          Save view
        </Button>
        <Button id="export-runs" unavailable={!canList && 'Enter a workflow first'} onClick={exportList}>
          Export CSV
        </Button>
        {identity.value?.permissions?.includes('write') && !isLimitedToRepos() && (
          <Button id="start-run" kind="primary" onClick={() => openStartRun(onlyWorkflow(filter, workflows))}>
            Start a run
          </Button>
        )}
      </PageHeader>
      <Filters workflows={choices} />
      <SelectionBar list={list} selection={selection} />
      <Card flush>
        {canList ? (
          <RunRows key={key} label="Runs" list={list} columns={table.columns} empty={<Empty />} holdsRows />
        ) : (
          <p class="empty loading">
            Enter a workflow to see its runs. Your token covers {identity.value?.workflows?.join(', ')}.
          </p>
        )}
      </Card>
    </div>
  );
}

/** A selection belongs to one filter, so that an action never reaches runs that another filter has hidden. */
function newTable(filter: RunFilter) {
  const list = new RunList(filter);
  const selection: Selection = signal(new Set());
  return { list, selection, columns: [selectionColumn({ list, selection }), ...COLUMNS] };
}

function onlyWorkflow(filter: RunFilter, workflows: string[]): string | undefined {
  return workflows.find((name) => name === filter.workflow);
}

function Empty() {
  if (isFiltered()) return <p>No run matches these filters. Change or reset them.</p>;
  return (
    <div class="stack">
      <p>No runs yet. Start a stored workflow, or run a file from a terminal:</p>
      <Command text="orc run workflow.yaml" />
    </div>
  );
}
