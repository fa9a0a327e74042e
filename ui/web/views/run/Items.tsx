// The items of a `foreach` step. Each item that has started is a run of its own.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param, setParams } from '../../app/location';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { withoutCommands } from '../logs/folds';
import { RunLink } from './RunLink';
import { itemCounts, itemName, type Report, type Step } from './steps';

const PAGE_SIZE = 20;
const ACTIVE_EVERY_MS = 2000;
const FILTERS = { '': 'All items', 'failed,timed_out': 'Failed', running: 'Running', completed: 'Completed' };

const COLUMNS: Column<Api<'ItemView'>>[] = [
  {
    title: 'Item',
    cell: (item) => (item.runId ? <RunLink id={item.runId}>{itemName(item)}</RunLink> : itemName(item)),
  },
  { title: 'Status', cell: ({ status }) => <Status status={status} /> },
  {
    title: 'Result',
    class: 'rest',
    cell: ({ error, output }) =>
      error ? withoutCommands(error.message) : JSON.stringify(output)?.slice(0, 200),
  },
];

export function Items({ run, step, counts }: { run: Report; step: Step; counts: Api<'ItemCounts'> }) {
  const status = param('itemStatus');
  const page = useQuery(
    '/runs/{id}/steps/{step}/items',
    { path: { id: run.id, step: step.id }, query: { status, cursor: param('items'), limit: PAGE_SIZE } },
    run.endedAt ? {} : { everyMs: ACTIVE_EVERY_MS },
  );
  return (
    <>
      <div class="row">
        <h3>Items</h3>
        <span class="grow muted">
          {itemCounts(counts, [' completed', ' failed', ' running', ' cancelled'], ', ')}
        </span>
        <select
          aria-label="Status of the items"
          value={status}
          onChange={(event) => setParams({ itemStatus: event.currentTarget.value, items: '' })}
        >
          {Object.entries(FILTERS).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      </div>
      <PagedTable
        label="Items"
        query={page}
        cursorName="items"
        columns={COLUMNS}
        rowKey={({ index }) => index}
        empty={status ? 'No item has this status.' : 'The list has no items.'}
      />
    </>
  );
}
