import { isObject } from '../../api/json';
import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { count } from '../../format/text';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { SelectFilter, TextFilter } from '../../kit/Field';
import { Card, Facts } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { Pager } from '../../kit/Table';
import { absoluteTime } from '../../kit/Time';
import { Changes, OPEN_CHANGES_MAX } from './Changes';
import { nameOf, openDeleteSnapshot, openRestoreSnapshot, type Snapshot } from './snapshot-actions';

/** A snapshot, compared with the current keys or with one of the `newer` snapshots. */
export function SnapshotDetails({ snapshot, newer }: { snapshot: Snapshot; newer: Snapshot[] }) {
  const { id, metadata } = snapshot;
  const differences = useQuery('/state/snapshots/{id}/diff', {
    path: { id },
    query: { to: param('to'), prefix: param('prefix'), cursor: param('cursor'), limit: OPEN_CHANGES_MAX },
  });
  const { description, ...others } = isObject(metadata) ? metadata : {};
  const actions = (
    <>
      <Button id="restore-snapshot" need="operate" onClick={() => openRestoreSnapshot(snapshot)}>
        Restore
      </Button>
      <Button id="delete-snapshot" need="operate" kind="danger" onClick={() => openDeleteSnapshot(snapshot)}>
        Delete
      </Button>
    </>
  );
  const targets = newer.map((other) => [other.id, `Until ${nameOf(other)}`] as const);
  const filters = (
    <>
      <TextFilter name="prefix" label="Keys that start with…" />
      <SelectFilter name="to" label="Compare with" any="Until now" options={targets} />
    </>
  );
  return (
    <div class="stack">
      <Panel
        label="Snapshot"
        title={nameOf(snapshot)}
        actions={actions}
        close={linkHere({ snapshot: '', to: '', cursor: '' })}
      >
        <Facts
          facts={{
            Id: <CopyId id={id} />,
            Description: typeof description === 'string' ? description : JSON.stringify(description),
            Created: absoluteTime(snapshot.createdAt),
            Revision: count(snapshot.rev),
            Metadata: Object.keys(others).length > 0 && <code>{JSON.stringify(others)}</code>,
          }}
        />
      </Panel>
      <Card title="Changes since the snapshot" actions={filters} flush>
        <div class="card-body">
          <Loaded query={differences}>
            {({ items }) =>
              items.length > 0 ? <Changes changes={items} /> : <p class="empty">No key differs.</p>
            }
          </Loaded>
        </div>
        <Pager next={differences.data?.nextCursor} />
      </Card>
    </div>
  );
}
