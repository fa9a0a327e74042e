// What each environment of a repository has deployed, and who may deploy to it.

import { useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { loadDialogs } from '../../app/deferred';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { openDialog } from '../../kit/Dialog';
import { Card } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { RunLink } from '../run/RunLink';
import { Sha, shortRef } from './change';

type Environment = Api<'EnvironmentView'>;

const WORKERS: Column<Environment> = {
  title: 'Workers',
  class: 'name wide-only',
  cell: ({ workers }) => workers,
};
const IDENTITY: Column<Environment> = {
  title: 'Audience and subject',
  class: 'wrap wide-only',
  cell: ({ audience, subject }) => (
    <>
      <p>{audience}</p>
      {subject && <CopyId id={subject} />}
    </>
  ),
};

export function Environments({ repo }: { repo: Api<'RepoView'> }) {
  const query = useQuery('/repos/{repo}/environments', { path: { repo: repo.name } });
  const columns: Column<Environment>[] = [
    { title: 'Environment', cell: ({ name }) => name },
    {
      title: 'Deployed',
      class: 'folds',
      cell: ({ deployed }) => (deployed ? <Deployment deployment={deployed} /> : 'Nothing yet'),
    },
    {
      title: 'Later attempt',
      class: query.data?.items.some(({ latest, deployed }) => latest?.at !== deployed?.at)
        ? 'folds'
        : 'wide-only',
      cell: ({ latest, deployed }) =>
        latest && latest.at !== deployed?.at && <Deployment deployment={latest} />,
    },
    {
      title: 'Deploys from',
      class: 'wrap wide-only',
      cell: ({ branches, tags }) =>
        [...branches, ...tags.map((tag) => `tag ${tag}`)].join(', ') || 'The default branch and trusted tags',
    },
    {
      title: 'Approvers',
      class: 'wrap wide-only',
      cell: ({ approvers, held }) =>
        held ? 'Held since a restore: each deployment asks' : approvers.join(', ') || 'No approval',
    },
  ];
  const all = query.data?.items ?? [];
  if (all.some(({ workers }) => workers)) columns.push(WORKERS);
  if (all.some(({ audience }) => audience)) columns.push(IDENTITY);
  const mayChange = may('operate', { repo: repo.name });
  if (mayChange)
    columns.push({
      title: 'Change',
      class: 'folds',
      cell: (row) => <Buttons repo={repo.name} environment={row} />,
    });
  const openNew = () =>
    loadDialogs().then(({ EditEnvironment }) => openDialog(<EditEnvironment repo={repo.name} />));
  const create = mayChange && (
    <Button id="new-environment" onClick={openNew}>
      New environment
    </Button>
  );
  return (
    <Card title="Environments" actions={create} flush>
      <PagedTable
        label="Environments"
        query={query}
        columns={columns}
        rowKey={({ name }) => name}
        empty="No environments. An administrator of the repository can add one."
      />
    </Card>
  );
}

function Buttons(props: { repo: string; environment: Environment }) {
  const button = (verb: 'Edit' | 'Release' | 'Remove') => (
    <Button
      id={`${verb.toLowerCase()}-environment`}
      kind={verb === 'Remove' ? 'danger' : undefined}
      label={`${verb} ${props.environment.name}`}
      onClick={async () => {
        const Dialog = (await loadDialogs())[`${verb}Environment`];
        openDialog(<Dialog {...props} />);
      }}
    >
      {verb}
    </Button>
  );
  return (
    <span class="row">
      {button('Edit')}
      {props.environment.held && button('Release')}
      {button('Remove')}
    </span>
  );
}

function Deployment({ deployment }: { deployment: Api<'DeploymentView'> }) {
  return (
    <span class="row">
      <Status status={deployment.status} />
      <RunLink id={deployment.runId}>
        <Sha sha={deployment.sha} />
      </RunLink>
      <bdi class="label">{shortRef(deployment.ref)}</bdi>
      <Time at={deployment.at} />
    </span>
  );
}
