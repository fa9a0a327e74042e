import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import { identity } from '../../api/session';
import type { Api } from '../../api/types';
import { loadDialogs } from '../../app/deferred';
import { param } from '../../app/location';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Card } from '../../kit/Layout';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { toast } from '../../kit/Toasts';
import { limitsOf } from './limits';

type Token = Api<'TokenInfo'>;

const COLUMNS: Column<Token>[] = [
  { title: 'Name', cell: ({ name }) => name },
  { title: 'Id', class: 'wide-only', cell: ({ id = '' }) => <CopyId id={id} /> },
  { title: 'Roles', class: 'wrap', cell: ({ roles }) => roles.join(', ') },
  { title: 'Limits', class: 'wrap wide-only', cell: limitsOf },
  { title: 'Created', class: 'wide-only', cell: ({ createdAt }) => <Time at={createdAt} /> },
  { title: 'By', class: 'wide-only', cell: ({ createdBy }) => createdBy },
  { title: 'Used', class: 'wide-only', cell: ({ lastUsedAt }) => <Time at={lastUsedAt} /> },
  { title: 'Expires', cell: ({ expiresAt }) => (expiresAt ? <Time at={expiresAt} /> : 'Never') },
  {
    title: 'Change',
    cell: (token) => (
      <Button
        id="revoke-token"
        kind="danger"
        label={`Revoke ${token.name}`}
        onClick={() => openRevoke(token)}
      >
        Revoke
      </Button>
    ),
  },
];

export function Tokens() {
  const query = useQuery('/access/tokens', { query: { cursor: param('cursor'), limit: 200 } });
  const create = (
    <Button
      id="new-token"
      kind="primary"
      onClick={() => loadDialogs().then(({ NewToken }) => openDialog(<NewToken />))}
    >
      New token
    </Button>
  );
  return (
    <Card title="Tokens" actions={create} flush>
      <PagedTable
        label="Tokens"
        query={query}
        columns={COLUMNS}
        arrange={(rows) => rows.toSorted((one, other) => one.name.localeCompare(other.name))}
        rowKey={({ id = '' }) => id}
        empty="No tokens yet. Create one for each person and program."
      />
    </Card>
  );
}

function openRevoke({ id = '', name }: Token): void {
  const revoke = async () => {
    await api.delete('/access/tokens/{id}', { path: { id } });
    toast(`Revoked the token of ${name}`);
  };
  openDialog(
    <FormDialog title={`Revoke the token of ${name}`} submit="Revoke" danger onSubmit={revoke}>
      <p>
        The token <code>{id}</code> and its sessions stop working at once. This cannot be undone.
      </p>
      {name === identity.value?.name && (
        <p>It has your name. If you signed in with it, you are signed out.</p>
      )}
    </FormDialog>,
  );
}
