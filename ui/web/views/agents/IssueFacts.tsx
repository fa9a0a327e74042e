// The issue and the pull requests of a run, as a line of its page.

import { useQuery } from '../../api/query';
import { link } from '../../app/location';
import { Facts } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import type { Report } from '../run/steps';
import { isPublicReader } from '../runs/permissions';
import { Issue, PlanLink, PullRequests, Reason } from './work';

export function IssueFacts({ run }: { run: Report }) {
  const [repo, plan] = [run.git?.repo, Number(run.labels.issue)];
  const isKnown = Number.isSafeInteger(plan) && plan >= 0 && !isPublicReader(run);
  // The filter also selects an issue without a plan.
  const query = useQuery('/agent-work', isKnown && { query: { repo, plan, limit: 500 } });
  const work = query.data?.items.find(({ number, file }) => number === plan && file === run.git?.file);
  if (!work) return null;
  // The other facts are those of the issue's newest run.
  const isNewest = work.runId === run.id;
  const facts = {
    Issue: <Issue work={work} />,
    'Pull request': isNewest && work.pullRequests.length > 0 && <PullRequests work={work} />,
    Phase: isNewest && (
      <span class="row">
        <Status status={work.phase} />
        <PlanLink work={work} />
        <a href={link(['agents'], { repo })}>All work</a>
      </span>
    ),
  };
  return (
    <div class="stack" data-testid="issue">
      <Facts inline facts={facts} />
      {isNewest && work.actor && (
        <p class="agents-entry">
          <Reason work={work} />
        </p>
      )}
    </div>
  );
}
