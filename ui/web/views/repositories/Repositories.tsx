import { allPages } from '../../api/answers';
import { api } from '../../api/client';
import { useLive } from '../../api/live';
import { useLoad } from '../../api/query';
import { isLimitedToRepos } from '../../api/session';
import type { Api } from '../../api/types';
import { link, param } from '../../app/location';
import { count } from '../../format/text';
import { Command } from '../../kit/Copy';
import { TextFilter } from '../../kit/Field';
import { Card, PageHeader } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { LastDelivery } from '../hooks/Deliveries';
import { WaitingForYou } from '../overview/WaitingForYou';
import { Verdict } from './Verdicts';

const SHOWN_MAX = 100;
const EVENTS =
  'repository.*,delivery.handled,workflow.completed,workflow.failed,workflow.cancelled,workflow.timedOut';

export const HOSTS: Record<string, string> = {
  gitea: 'Gitea or Forgejo',
  github: 'GitHub',
  gitlab: 'GitLab',
  git: 'Plain git',
};

const COLUMNS: Column<Api<'RepoView'>>[] = [
  { title: 'Repository', cell: ({ name }) => <a href={link(['repositories', name])}>{name}</a> },
  { title: 'Verdict', cell: ({ verdict }) => <Verdict verdict={verdict} /> },
  { title: 'Host', class: 'wide-only', cell: ({ host }) => HOSTS[host] ?? host },
  { title: 'Default branch', cell: ({ defaultBranch }) => defaultBranch },
  {
    title: 'Last delivery',
    class: 'rest wide-only',
    cell: ({ lastDelivery }) => <LastDelivery delivery={lastDelivery} />,
  },
];

export function Repositories() {
  useLive({ types: EVENTS });
  const query = useLoad([], (signal) => allPages((query) => api.get('/repos', { query, signal })));
  const matching =
    query.data?.filter(({ name }) => name.toLowerCase().includes(param('q').toLowerCase())) ?? [];
  const firstStep = isLimitedToRepos() ? (
    'None of your repositories is connected. An operator of the cluster can connect one.'
  ) : (
    <div class="stack">
      No repository is connected. This command gives one CI:
      <Command text="orc repo add https://git.example.test/acme/shop" />
    </div>
  );
  return (
    <>
      <PageHeader title="Repositories">
        <TextFilter name="q" label="Name" />
      </PageHeader>
      {isLimitedToRepos() && <WaitingForYou />}
      <Card flush>
        <Loaded query={query}>
          {(all) => (
            <Table
              label="Repositories"
              columns={COLUMNS}
              rows={matching.slice(0, SHOWN_MAX)}
              rowKey={({ name }) => name}
              empty={all.length > 0 ? 'No repository has this name.' : firstStep}
            />
          )}
        </Loaded>
        {matching.length > SHOWN_MAX && (
          <p class="pager hint">Type a name to find the other {count(matching.length - SHOWN_MAX)}.</p>
        )}
      </Card>
    </>
  );
}
