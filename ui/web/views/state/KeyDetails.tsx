import { ignoreNotFound } from '../../api/answers';
import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import { may } from '../../api/session';
import { linkHere } from '../../app/location';
import { count } from '../../format/text';
import { Button } from '../../kit/Button';
import { Json } from '../../kit/Code';
import { CopyId } from '../../kit/Copy';
import { openDialog } from '../../kit/Dialog';
import { Facts } from '../../kit/Layout';
import { ErrorNotice, Loaded } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { useSteady } from '../../kit/steady';
import { Time } from '../../kit/Time';
import { EditKey } from './EditKey';
import { VersionDiff } from './VersionDiff';
import { Versions } from './Versions';
import { deleteKey, type Entry, readKey } from './writes';

export function KeyDetails({ name }: { name: string }) {
  const isAllowed = may('read', { key: name });
  const latest = useLoad(isAllowed && [name], (signal) => load(name, signal));
  // A longer value would push the table of versions down.
  const query = useSteady(latest, latest.data);
  if (!isAllowed) return <ErrorNotice error={`your token does not allow the key \`${name}\``} />;
  return (
    <div class="stack">
      <Loaded query={query}>
        {({ entry, versions }) => (
          <>
            <Value name={name} entry={entry} />
            {versions.length > 0 && <Versions name={name} entry={entry} versions={versions} />}
            {versions.length > 1 && (
              <VersionDiff name={name} numbers={versions.map(({ version }) => version)} />
            )}
          </>
        )}
      </Loaded>
    </div>
  );
}

async function load(key: string, signal: AbortSignal) {
  const [entry, versions] = await Promise.all([
    readKey(key, signal),
    api.get('/state/keys/{key}/versions', { path: { key }, signal }).catch(ignoreNotFound),
  ]);
  return { entry, versions: versions?.items ?? [] };
}

function Value({ name, entry }: { name: string; entry: Entry | undefined }) {
  const scope = { key: name };
  const actions = (
    <>
      <Button
        id="edit-key"
        need="write"
        scope={scope}
        onClick={() => openDialog(<EditKey entry={entry} name={name} />)}
      >
        {entry ? 'Edit' : 'Set a value'}
      </Button>
      {entry && (
        <Button id="delete-key" need="write" scope={scope} kind="danger" onClick={() => deleteKey(entry)}>
          Delete
        </Button>
      )}
    </>
  );
  return (
    <Panel label="Key" title={name} actions={actions} close={linkHere({ key: '', from: '', to: '' })}>
      {entry ? (
        <>
          <Facts
            inline
            facts={{
              Key: <CopyId id={name} />,
              Version: entry.version,
              Revision: count(entry.rev),
              Expires: entry.expiresAt && <Time at={entry.expiresAt} />,
            }}
          />
          <Json label="the value" value={entry.value} />
        </>
      ) : (
        <p class="empty">This key has no value.</p>
      )}
    </Panel>
  );
}
