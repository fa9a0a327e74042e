import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { count, duration } from '../../format/text';
import { Button } from '../../kit/Button';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Elapsed } from '../../kit/Time';
import { toast } from '../../kit/Toasts';

type Row = Api<'ActionBacklog'>;

export function Backlog() {
  const backlog = useQuery('/tasks/backlog');
  const limits = useQuery('/actions/limits').data?.items ?? [];
  return (
    <Card flush>
      <Loaded query={backlog}>
        {({ items }) => (
          <Table
            label="Backlog"
            columns={columns(limits)}
            rows={items}
            rowKey={(row) => row.action}
            empty="No task is waiting, and no worker offers an action. Start a worker, or schedule a task."
          />
        )}
      </Loaded>
    </Card>
  );
}

function columns(limits: readonly Api<'ActionLimit'>[]): Column<Row>[] {
  const limitOf = (row: Row) => {
    const { limit, per } = limits.find(({ action }) => action === row.action) ?? {};
    return limit && per ? `${count(limit)} per ${duration(per)}` : <span class="muted">–</span>;
  };
  return [
    {
      title: 'Action',
      class: 'name',
      cell: ({ action }) => (
        <a class="mono" href={link(['tasks'], { action })}>
          {action}
        </a>
      ),
    },
    { title: 'Status', class: 'wide-only', cell: statusOf },
    { title: 'Queued', class: 'number', cell: (row) => amount(row.queued) },
    { title: 'Oldest', class: 'number wide-only', cell: (row) => <Elapsed from={row.oldestAt} /> },
    { title: 'Blocked', class: 'number wide-only', cell: (row) => amount(row.blocked) },
    { title: 'Retrying', class: 'number wide-only', cell: (row) => amount(row.retrying) },
    { title: 'Running', class: 'number wide-only', cell: (row) => amount(row.running) },
    { title: 'Free slots', class: 'number wide-only', cell: (row) => amount(row.freeSlots) },
    { title: 'Rate limit', class: 'number wide-only', cell: limitOf },
    { title: 'Change', class: 'number', cell: (row) => <PauseButton {...row} /> },
  ];
}

function statusOf({ paused, queued, held, running, freeSlots }: Row) {
  if (paused) return <Status status="paused" />;
  if (queued > held && freeSlots === 0) return <Status status="warning" label="No free slot" />;
  return <Status status={queued > held || running > 0 ? 'active' : 'idle'} />;
}

function amount(number: number) {
  return <span class={number ? '' : 'muted'}>{count(number)}</span>;
}

function PauseButton({ action, paused }: Row) {
  const set = (isPaused: boolean) =>
    api.post(isPaused ? '/actions/{action}/pause' : '/actions/{action}/resume', { path: { action } });
  const toggle = async () => {
    await set(!paused);
    toast(paused ? `Resumed ${action}` : `Paused ${action}. Running tasks continue`, () => set(paused));
  };
  const verb = paused ? 'Resume' : 'Pause';
  return (
    <Button id={`${verb.toLowerCase()}-action`} need="operate" label={`${verb} ${action}`} onClick={toggle}>
      {verb}
    </Button>
  );
}
