// The stored workflows, with their latest outcomes and their next scheduled run.

import { useLive } from '../../api/live';
import { useLoad } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { link, navigate, param } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { TextFilter } from '../../kit/Field';
import { Card, PageHeader } from '../../kit/Layout';
import { ErrorNotice, Loaded, Notice } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { type Column, Pager, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { Editor } from './Editor';
import { durationAt, OutcomeBars } from './OutcomeBars';
import { useOutcomes } from './outcomes';
import { nextStart } from './Schedules';
import { StartRunButton } from './StartRun';
import { loadSchedules, loadWorkflows, unlistedPatterns } from './stored';
import './workflows.css';

/** Each row of a page may cost a call. */
const PAGE_SIZE = 20;
const EVENTS =
  'definition.*,schedule.*,workflow.completed,workflow.failed,workflow.cancelled,workflow.timedOut';

type Row = Api<'WorkflowView'>;

export function Workflows() {
  useLive(may('read') ? { types: EVENTS } : undefined);
  if (!(param('new') && may('write'))) return <List />;
  return (
    <>
      <PageHeader title="New workflow" parent="workflows" />
      <Editor />
    </>
  );
}

function List() {
  const query = useLoad([], loadWorkflows);
  const patterns = unlistedPatterns();
  return (
    <>
      <PageHeader title="Workflows">
        <Button
          id="new-workflow"
          need="write"
          kind="primary"
          onClick={() => navigate(link(['workflows'], { new: 1 }))}
        >
          New workflow
        </Button>
      </PageHeader>
      {patterns.length > 0 && (
        <Notice tone="idle">
          Your token cannot list the workflows that match {patterns.join(', ')}. To open one, type its id into
          the filter.
        </Notice>
      )}
      <Loaded query={query}>{(workflows) => <Matches workflows={workflows} />}</Loaded>
    </>
  );
}

function Matches({ workflows }: { workflows: Row[] }) {
  const text = param('q').toLowerCase();
  const matching = workflows.filter(({ name, title }) => `${name} ${title}`.toLowerCase().includes(text));
  const following = matching.filter(({ name }) => name >= param('cursor'));
  const rows = following.slice(0, PAGE_SIZE);
  const names = rows.map(({ name }) => name);
  const latest = useOutcomes(names);
  const schedules = useLoad(rows.length > 0 && names, (signal) => loadSchedules(rows, signal));
  const outcomesOf = ({ name }: Row) => latest.data?.outcomes.get(name);
  const error = latest.error ?? schedules.error;
  const columns: Column<Row>[] = [
    { title: 'Workflow', cell: (row) => <Name workflow={row} />, class: 'workflow-name' },
    { title: 'Last 20 runs', cell: (row) => <OutcomeBars outcomes={outcomesOf(row)} /> },
    { title: 'p50', cell: (row) => durationAt(outcomesOf(row), 0.5), class: 'number wide-only' },
    { title: 'p95', cell: (row) => durationAt(outcomesOf(row), 0.95), class: 'number wide-only' },
    { title: 'Next run', cell: (row) => <Time at={nextStart(row, schedules.data)} />, class: 'wide-only' },
    { title: 'Version', cell: (row) => row.version, class: 'number wide-only' },
    { title: 'Changed', cell: (row) => <Time at={row.appliedAt} />, class: 'wide-only' },
  ];
  if (names.some((workflow) => may('write', { workflow }))) {
    const cell = (row: Row) => <StartRunButton workflow={row} inRow />;
    columns.push({ title: 'Change', cell, class: 'number wide-only' });
  }
  return (
    <>
      <div class="row">
        <TextFilter name="q" label="Filter by name" />
        <span class="muted">{counted(matching.length, 'workflow')}</span>
        {!may('read') && text && may('read', { workflow: text }) && (
          <a href={link(['workflows', text])}>Open {text}</a>
        )}
      </div>
      {error !== undefined && <ErrorNotice error={error} />}
      <Card flush>
        <Table
          label="Workflows"
          columns={columns}
          rows={rows}
          rowKey={({ name }) => name}
          empty={
            workflows.length > 0 || !may('read') ? (
              'No workflow matches. Change the filter.'
            ) : (
              <>
                No workflows yet. Store one with <code>orc workflow apply FILE</code>
                {may('write') && ', or choose “New workflow”'}.
              </>
            )
          }
        />
        <Pager next={following[PAGE_SIZE]?.name} />
      </Card>
    </>
  );
}

function Name({ workflow: { name, title, paused } }: { workflow: Row }) {
  return (
    <div class="row">
      <a href={link(['workflows', name])}>{name}</a>
      {paused && <Status status="paused" />}
      {title !== name && <span class="muted clip wide-only">{title}</span>}
    </div>
  );
}
