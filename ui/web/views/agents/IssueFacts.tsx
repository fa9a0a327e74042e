// The issue and the pull requests of a run, as a line of its page.

import { useQuery } from '../../api/query';
import { link } from '../../app/location';
import { Facts } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import type { Report } from '../run/steps';
import { isPublicReader } from '../runs/permissions';
import { Issue, PlanLink, PullRequests, Reason, type Work } from './work';

/** The phases in which a step waits although no person has to act. Only the work knows for what. */
const WAITING_PHASES = ['landing', 'planned'];

/** The work that the run of an issue belongs to. */
export function useWork(run: Report): Work | undefined {
  const [repo, plan] = [run.git?.repo, Number(run.labels.issue)];
  const isKnown =
    run.git?.event === 'issue' && Number.isSafeInteger(plan) && plan >= 0 && !isPublicReader(run);
  // The filter also selects an issue without a plan.
  const query = useQuery('/agent-work', isKnown && { query: { repo, plan, limit: 500 } });
  return query.data?.items.find(({ number, file }) => number === plan && file === run.git?.file);
}

/** Whether `IssueFacts` says what the run waits for. */
export function showsReason(run: Report, work: Work | undefined): boolean {
  return work?.runId === run.id && Boolean(work.actor || WAITING_PHASES.includes(work.phase));
}

export function IssueFacts({ run, work }: { run: Report; work: Work }) {
  // The other facts are those of the issue's newest run.
  const isNewest = work.runId === run.id;
  const facts = {
    Issue: <Issue work={work} />,
    'Pull request': isNewest && work.pullRequests.length > 0 && <PullRequests work={work} />,
    Phase: isNewest && (
      <span class="row">
        <Status status={work.phase} />
        <PlanLink work={work} />
        <a href={link(['agents'], { repo: work.repo })}>All work</a>
      </span>
    ),
  };
  return (
    <div class="stack" data-testid="issue">
      <Facts inline facts={facts} />
      {showsReason(run, work) && (
        <p class="agents-entry">
          <Reason work={work} />
        </p>
      )}
    </div>
  );
}
