// Throughput and queue wait as charts, as a sentence, and as a table.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { linkHere, param } from '../../app/location';
import { count, counted, duration, words } from '../../format/text';
import { SelectFilter } from '../../kit/Field';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { Chart, type Line } from './Chart';
import { minuteOf, periodOf, totalsOf, WINDOWS, type WindowId } from './totals';

const RUN_LINES: Line<'completed' | 'failed' | 'cancelled'>[] = [
  { field: 'completed', label: 'Completed', colour: '--ok', dash: [] },
  { field: 'failed', label: 'Failed', colour: '--fail', dash: [6, 3] },
  { field: 'cancelled', label: 'Cancelled', colour: '--idle', dash: [2, 3] },
];
const WAIT_LINES: Line<'queueWaitMs'>[] = [
  { field: 'queueWaitMs', label: 'Mean wait', colour: '--accent', dash: [] },
];

const COLUMNS: Column<Api<'ActivityBucket'>>[] = [
  { title: 'From', cell: ({ at }) => minuteOf(at) },
  ...(['completed', 'failed', 'cancelled', 'attempts'] as const).map((field) => ({
    title: words(field),
    cell: (bucket: Api<'ActivityBucket'>) => count(bucket[field]),
    class: 'number',
  })),
  { title: 'Mean wait', cell: ({ queueWaitMs: ms }) => (ms == null ? '–' : duration(ms)), class: 'number' },
];

export function Activity() {
  const window = param('window') === '24h' ? '24h' : '1h';
  const query = useQuery('/activity', { query: { window } });
  const asTable = Boolean(param('table'));
  const actions = (
    <>
      <a href={linkHere({ table: asTable ? '' : 1 })}>{asTable ? 'Show charts' : 'Show as a table'}</a>
      <SelectFilter
        name="window"
        label="Period"
        any={WINDOWS['1h'].label}
        options={[['24h', WINDOWS['24h'].label]]}
      />
    </>
  );
  return (
    <Card title="Activity" actions={actions} flush={asTable}>
      <Loaded query={query}>
        {(activity) =>
          asTable ? (
            <Table
              label="Activity"
              columns={COLUMNS}
              rows={[...activity.buckets].reverse()}
              rowKey={({ at }) => at}
              empty="Nothing has been counted yet."
            />
          ) : (
            <Charts activity={activity} window={window} />
          )
        }
      </Loaded>
    </Card>
  );
}

function Charts({ activity, window }: { activity: Api<'Activity'>; window: WindowId }) {
  const { completed, failed, cancelled, attempts, queueWaitMs } = totalsOf(activity);
  const period = periodOf(activity, window);
  const { buckets, bucketMs } = activity;
  return (
    <div class="columns overview-charts">
      <Chart
        buckets={buckets}
        bucketMs={bucketMs}
        title={`Ended runs per ${duration(bucketMs).replace(/^1 /, '')}`}
        summary={`${count(completed)} completed, ${count(failed)} failed and ${count(cancelled)} cancelled ${period}`}
        lines={RUN_LINES}
        format={count}
      />
      <Chart
        buckets={buckets}
        bucketMs={bucketMs}
        title="Wait for a worker"
        summary={`${counted(attempts, 'attempt')} waited ${duration(queueWaitMs / (attempts || 1))} on average ${activity.attemptsSince ? `since ${minuteOf(activity.attemptsSince)}` : period}`}
        lines={WAIT_LINES}
        format={duration}
      />
    </div>
  );
}
