import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { count } from '../../format/text';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { SnapshotDetails } from './SnapshotDetails';
import { nameOf, type Snapshot } from './snapshot-actions';
import { holdRows, useSteady } from './steady-rows';

const COLUMNS: Column<Snapshot>[] = [
  {
    title: 'Snapshot',
    class: 'state-preview',
    cell: (snapshot) => (
      <a href={linkHere({ snapshot: snapshot.id, to: '', cursor: '' })}>{nameOf(snapshot)}</a>
    ),
  },
  { title: 'Keys', class: 'number', cell: ({ keys }) => count(keys) },
  { title: 'Created', cell: ({ createdAt }) => <Time at={createdAt} /> },
];

export function Snapshots() {
  const query = useSteady(useQuery('/state/snapshots'));
  const id = param('snapshot');
  return (
    <Loaded query={query}>
      {({ items }) => {
        const selected = items.find((snapshot) => snapshot.id === id);
        return (
          <div class="split state-split">
            <div class="state-list" onPointerMove={holdRows}>
              <Card flush>
                <Table
                  label="Snapshots"
                  columns={COLUMNS}
                  rows={items}
                  rowKey={(snapshot) => snapshot.id}
                  selected={id}
                  empty="No snapshots yet. Create one before a risky change."
                />
              </Card>
            </div>
            {selected ? (
              <SnapshotDetails key={id} snapshot={selected} newer={items.slice(0, items.indexOf(selected))} />
            ) : (
              <p class={`card empty ${id ? '' : 'state-invitation'}`}>
                {id
                  ? 'This snapshot does not exist. It may have been deleted.'
                  : 'A snapshot keeps all keys as they are at one moment. Select one to see what has changed since.'}
              </p>
            )}
          </div>
        );
      }}
    </Loaded>
  );
}
