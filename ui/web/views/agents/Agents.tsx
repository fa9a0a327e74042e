// The work of agents: where each issue stands, who has to act, and whether the work is worth its cost.

import { allPages } from '../../api/answers';
import { api } from '../../api/client';
import { useLive } from '../../api/live';
import { useLoad, useQuery } from '../../api/query';
import { link, param } from '../../app/location';
import { count } from '../../format/text';
import { Button } from '../../kit/Button';
import { SelectFilter } from '../../kit/Field';
import { Card, PageHeader } from '../../kit/Layout';
import { Loaded, Prose } from '../../kit/Notice';
import { Pager } from '../../kit/Table';
import { exportWork } from './export';
import { KeyFigures, Totals, Trends } from './Figures';
import { Plan } from './Plan';
import { WorkList } from './WorkList';

const PAGE_ROWS = 25;
const PERIODS = [
  ['1d', 'Last 24 hours'],
  ['7d', 'Last 7 days'],
  ['90d', 'Last 90 days'],
  ['365d', 'Last year'],
] as const;

export function Agents() {
  useLive({ types: 'repository.workChanged,workflow.*,step.approvalAwaited,step.approvalDecided' });
  return param('plan') ? <Plan repo={param('repo')} number={Number(param('plan'))} /> : <AllWork />;
}

function AllWork() {
  const scope = { repo: param('repo'), since: param('since') };
  const filter = { ...scope, needsPerson: Boolean(param('needs')) || undefined };
  const work = useQuery('/agent-work', { query: { ...filter, limit: PAGE_ROWS, cursor: param('cursor') } });
  const figures = useQuery('/agent-work/figures', { query: scope });
  const loadRepos = (signal: AbortSignal) => allPages((query) => api.get('/repos', { query, signal }));
  const repos = useLoad([], loadRepos, { everyMs: Infinity }).data ?? [];
  const total = work.data?.total;
  const actions = (
    <>
      <SelectFilter
        name="needs"
        label="Work to show"
        any="All work"
        options={[['person', 'Needs a person']]}
      />
      <Button
        id="export-work"
        unavailable={total === 0 && 'there is no work to export'}
        onClick={() => exportWork(filter)}
      >
        Export CSV
      </Button>
    </>
  );
  const hasFigures = Boolean(figures.data?.byRepo.length);
  return (
    <>
      <PageHeader title="Agents">
        <SelectFilter
          name="repo"
          label="Repository"
          any="All repositories"
          options={repos.map(({ name }) => [name, name] as const)}
        />
        <SelectFilter name="since" label="Period" any="Last 30 days" options={PERIODS} />
      </PageHeader>
      {/* A wrong filter fails both calls, and needs only one notice. */}
      {work.error === undefined && (
        <Loaded query={figures}>{({ total }) => hasFigures && <KeyFigures total={total} />}</Loaded>
      )}
      <Card title={total ? `Issues (${count(total)})` : 'Issues'} actions={actions} flush>
        <Loaded query={work}>
          {({ items, nextCursor }) => (
            <>
              <WorkList
                rows={items}
                empty={filter.needsPerson ? 'No work waits for a person.' : <NoWork />}
              />
              <Pager next={nextCursor} />
            </>
          )}
        </Loaded>
      </Card>
      {figures.data && hasFigures && (
        <>
          <Trends figures={figures.data} />
          <Totals figures={figures.data} />
        </>
      )}
    </>
  );
}

function NoWork() {
  return (
    <>
      No agent has worked in this period. <Prose text="`orc init --agent` writes a file" /> that gives the
      issues of a <a href={link(['repositories'])}>repository</a> to an agent.
    </>
  );
}
