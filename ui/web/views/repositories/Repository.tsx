// One connected repository: its verdicts, deployments, runs, files, deliveries, secrets and settings.

import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link, linkHere, param } from '../../app/location';
import { duration } from '../../format/text';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { openDialog } from '../../kit/Dialog';
import { TextFilter } from '../../kit/Field';
import { Card, currentTab, Facts, Labels, PageHeader, Tabs } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Time } from '../../kit/Time';
import { Deliveries, LastDelivery } from '../hooks/Deliveries';
import { RunsTable } from '../runs/RunsTable';
import { SecretsTable } from '../secrets/Secrets';
import { HostLink } from './change';
import { Environments } from './Environments';
import { Files, Schedules } from './Files';
import { Limits } from './Limits';
import { HOSTS } from './Repositories';
import { RunDialog } from './RunDialog';
import { Verdict, Verdicts } from './Verdicts';

const RUNS_SHOWN = 50;
const TABS = {
  summary: 'Summary',
  files: 'Files',
  deliveries: 'Deliveries',
  secrets: 'Secrets',
  settings: 'Settings',
};

type Props = { repo: Api<'RepoView'> };

export function Repository({ id }: { id: string }) {
  useLive({ types: 'repository.*,delivery.*,environment.*,workflow.*' });
  const query = useQuery('/repos/{repo}', { path: { repo: id } });
  const repo = query.data;
  return (
    <>
      <PageHeader title={id} parent="repositories">
        <a class="button" href={link(['agents'], { repo: id })}>
          Work of agents
        </a>
        {repo && (
          <Button
            id="run-repository"
            kind="primary"
            need="write"
            scope={{ repo: repo.name }}
            onClick={() => openDialog(<RunDialog repo={repo} />)}
          >
            Run
          </Button>
        )}
      </PageHeader>
      <Loaded query={query}>{(loaded) => <Details repo={loaded} />}</Loaded>
    </>
  );
}

function Details({ repo }: Props) {
  const tab = currentTab(TABS);
  const deliveries = useQuery(
    '/repos/{repo}/deliveries',
    tab === 'deliveries' && { path: { repo: repo.name } },
  );
  const facts = {
    Address: <HostLink url={repo.url}>{repo.url}</HostLink>,
    'Default branch': repo.defaultBranch,
    Verdict: <Verdict verdict={repo.verdict} />,
    'Last delivery': <LastDelivery delivery={repo.lastDelivery} />,
  };
  return (
    <>
      <Facts inline facts={facts} />
      <Tabs label="Parts of the repository" tabs={TABS} />
      {tab === 'summary' && <Summary repo={repo} />}
      {tab === 'files' && <Files repo={repo} />}
      {tab === 'deliveries' && (
        <Card flush>
          <Deliveries query={deliveries} />
        </Card>
      )}
      {tab === 'secrets' && <SecretsTable repo={repo.name} />}
      {tab === 'settings' && <Settings repo={repo} />}
    </>
  );
}

function Summary({ repo }: Props) {
  const filter = { repo: repo.name, branch: param('branch') };
  const actions = (
    <>
      <TextFilter name="branch" label="Branch" />
      <a href={link(['runs'], filter)}>All runs</a>
    </>
  );
  const empty = (
    <>
      No runs. The <a href={linkHere({ tab: 'deliveries' })}>deliveries</a> say why a push started none.
    </>
  );
  return (
    <>
      <Verdicts repo={repo.name} />
      <Environments repo={repo} />
      <Schedules repo={repo} />
      <Card title="Latest runs" actions={actions} flush>
        <RunsTable label="Latest runs" filter={filter} limit={RUNS_SHOWN} empty={empty} />
      </Card>
    </>
  );
}

function Settings({ repo }: Props) {
  const { workers, state, events, workflows, actions, messages, submodules = [] } = repo.grants;
  const listed = (patterns: string[]) => patterns.join(', ') || 'None';
  const connection = {
    Host: HOSTS[repo.host] ?? repo.host,
    Tracker: repo.tracker,
    Connected: <Time at={repo.createdAt} />,
    Hook: repo.hookUrl ? <CopyId id={repo.hookUrl} /> : 'None',
    Polling: repo.pollMs ? `Every ${duration(repo.pollMs)}` : 'Off',
    Notifications: repo.notifies ? 'On' : 'Off',
    Badge: repo.badgeUrl ? <CopyId id={repo.badgeUrl} /> : 'Off',
    'Public runs': repo.public ? 'On' : 'Off',
    'Timeout of forks': repo.forkTimeoutMs && duration(repo.forkTimeoutMs),
    'Trusted tags': listed(repo.tags),
  };
  const grants = {
    Workers: Object.keys(workers).length > 0 ? <Labels labels={workers} /> : 'With any labels',
    'State keys': listed(state),
    Events: listed(events),
    Workflows: listed(workflows),
    Actions: listed(actions),
    Submodules: listed(submodules),
    Messages: messages ? 'Allowed' : 'Refused',
  };
  return (
    <>
      <div class="columns">
        <Card title="Connection">
          <Facts facts={connection} />
        </Card>
        <Card title="Grants">
          <Facts facts={grants} />
        </Card>
        <Limits repo={repo} />
      </div>
      <p class="hint">
        <code>orc repo set</code> changes these settings.
      </p>
    </>
  );
}
