import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { count } from '../../format/text';
import { Loaded } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { SnapshotDetails } from './SnapshotDetails';
import { nameOf, type Snapshot } from './snapshot-actions';

const COLUMNS: Column<Snapshot>[] = [
  {
    title: 'Snapshot',
    class: 'rest',
    cell: (snapshot) => (
      <a href={linkHere({ snapshot: snapshot.id, to: '', cursor: '' })}>{nameOf(snapshot)}</a>
    ),
  },
  { title: 'Keys', class: 'number', cell: ({ keys }) => count(keys) },
  { title: 'Created', cell: ({ createdAt }) => <Time at={createdAt} /> },
];

export function Snapshots() {
  const query = useQuery('/state/snapshots');
  const id = param('snapshot');
  return (
    <Loaded query={query}>
      {({ items }) => {
        const selected = items.find((snapshot) => snapshot.id === id);
        return (
          <div class={`split state-split ${selected ? 'state-selected' : ''}`}>
            <div class="card state-list">
              <Table
                label="Snapshots"
                columns={COLUMNS}
                rows={items}
                rowKey={(snapshot) => snapshot.id}
                selected={id}
                empty="No snapshots yet. Create one before a risky change."
              />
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
