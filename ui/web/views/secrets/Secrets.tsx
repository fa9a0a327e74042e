// The names of secrets, and the runs that get them. The API never returns a value.

import { useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { loadDialogs } from '../../app/deferred';
import { link } from '../../app/location';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { Card, PageHeader } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { audienceOf, shortName } from './wording';

type Secret = Api<'SecretView'>;

const COLUMNS: Column<Secret>[] = [
  { title: 'Name', class: 'name', cell: ({ name }) => <code title={name}>{shortName(name)}</code> },
  {
    title: 'Repository',
    cell: ({ repo }) => repo && <a href={link(['repositories', repo], { tab: 'secrets' })}>{repo}</a>,
  },
  { title: 'Available to', class: 'wrap', cell: audienceOf },
  { title: 'Changed', class: 'wide-only', cell: ({ updatedAt }) => <Time at={updatedAt} /> },
  { title: 'On this node', class: 'wide-only', cell: stateOf },
];
const BUTTONS: Column<Secret> = {
  title: 'Change',
  class: 'folds',
  cell: (secret) => mayChange(secret) && <Buttons secret={secret} />,
};

export function Secrets() {
  return (
    <>
      <PageHeader title="Secrets">
        <NewButton />
      </PageHeader>
      <SecretsTable />
    </>
  );
}

export function SecretsTable({ repo }: { repo?: string }) {
  const query = useQuery('/secrets');
  const secrets = query.data?.items.filter((secret) => !repo || secret.repo === repo) ?? [];
  const columns = COLUMNS.filter(({ title }) => !repo || title !== 'Repository');
  return (
    <Card title={repo && 'Secrets'} actions={<NewButton repo={repo} />} flush>
      <PagedTable
        label="Secrets"
        query={query}
        columns={secrets.some(mayChange) ? [...columns, BUTTONS] : columns}
        arrange={() => secrets}
        rowKey={({ name }) => name}
        empty={
          repo
            ? 'No secrets. An administrator of the repository can add one.'
            : 'No secrets. Those of a repository are added on its page.'
        }
      />
    </Card>
  );
}

function mayChange({ repo }: Secret): boolean {
  return may('operate', { repo });
}

function NewButton({ repo }: { repo?: string }) {
  const open = () => loadDialogs().then(({ NewSecret }) => openDialog(<NewSecret repo={repo} />));
  return (
    <Button id="new-secret" need="operate" scope={{ repo }} onClick={open}>
      New secret
    </Button>
  );
}

function Buttons({ secret }: { secret: Secret }) {
  const opening = (name: 'ReplaceSecret' | 'DeleteSecret') => async () => {
    const Dialog = (await loadDialogs())[name];
    openDialog(<Dialog secret={secret} />);
  };
  return (
    <span class="row">
      <Button id="replace-secret" label={`Replace ${secret.name}`} onClick={opening('ReplaceSecret')}>
        Replace
      </Button>
      <Button
        id="delete-secret"
        kind="danger"
        label={`Delete ${secret.name}`}
        onClick={opening('DeleteSecret')}
      >
        Delete
      </Button>
    </span>
  );
}

function stateOf({ readable, overridden }: Secret) {
  if (overridden) return <Status status="warning" label="Overridden" />;
  return readable ? (
    <Status status="ok" label="Readable" />
  ) : (
    <Status status="failed" label="Key is missing" />
  );
}
