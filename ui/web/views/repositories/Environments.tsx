// What each environment of a repository has deployed, and who may deploy to it.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { Card } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { RunLink } from '../run/RunLink';
import { Sha, shortRef } from './change';

export function Environments({ repo }: { repo: Api<'RepoView'> }) {
  const query = useQuery('/repos/{repo}/environments', { path: { repo: repo.name } });
  const columns: Column<Api<'EnvironmentView'>>[] = [
    { title: 'Environment', cell: ({ name }) => name },
    {
      title: 'Deployed',
      cell: ({ deployed }) => (deployed ? <Deployment deployment={deployed} /> : 'Nothing yet'),
    },
    {
      title: 'Later attempt',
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
  const empty = (
    <>
      No environments. <code>orc repo env set</code> creates one.
    </>
  );
  return (
    <Card title="Environments" flush>
      <PagedTable
        label="Environments"
        query={query}
        columns={columns}
        rowKey={({ name }) => name}
        empty={empty}
      />
    </Card>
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
