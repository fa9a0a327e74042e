// The approvals that the user may decide, oldest first, and the work of agents that needs a person. The card is
// absent while there are none.

import { useQuery } from '../../api/query';
import { may, reposWith } from '../../api/session';
import { link, linkHere, param } from '../../app/location';
import { count } from '../../format/text';
import { Card } from '../../kit/Layout';
import { ErrorNotice } from '../../kit/Notice';
import { keyOf, type Work, WorkEntry } from '../agents/work';
import { Approval, isAmongApprovers } from '../approvals/Approval';
import { scopeOfName } from '../runs/permissions';

const SHOWN_AT_FIRST = 5;
/** The cluster cannot filter by approver, so one large page is searched. */
const SEARCHED_MAX = 500;

export function WaitingForYou() {
  const isApprover = may('approve') || reposWith('approve').length > 0;
  const { data, error } = useQuery('/approvals', isApprover && { query: { limit: SEARCHED_MAX } });
  const own =
    data?.items.filter((item) => isAmongApprovers(item) && may('approve', scopeOfName(item.workflow))) ?? [];
  const shown = param('approvals') === 'all' ? own : own.slice(0, SHOWN_AT_FIRST);
  const needy = useQuery('/agent-work', { query: { needsPerson: true, limit: SEARCHED_MAX } }).data;
  const work = needy?.items.filter((item) => !isLeftToApprovals(item)) ?? [];
  if (own.length + work.length === 0 && !data?.nextCursor && error === undefined) return null;
  return (
    <Card
      title="Waiting for you"
      actions={
        shown.length < own.length && <a href={linkHere({ approvals: 'all' })}>Show all {count(own.length)}</a>
      }
    >
      {error !== undefined && <ErrorNotice error={error} />}
      {shown.map((approval) => (
        <Approval key={approval.id} approval={approval} isBrief />
      ))}
      {work.slice(0, SHOWN_AT_FIRST).map((item) => (
        <WorkEntry key={keyOf(item)} work={item} />
      ))}
      {work.length > SHOWN_AT_FIRST && (
        <a href={link(['agents'], { needs: 'person' })}>Show all issues that need a person</a>
      )}
      {data?.nextCursor && (
        <p class="hint">
          Only the oldest {SEARCHED_MAX} approvals were searched. The others are among the{' '}
          <a href={link(['runs'], { status: 'waiting' })}>waiting runs</a>.
        </p>
      )}
    </Card>
  );
}

/** An approver has the question among the approvals. Other users cannot decide for an approver. */
function isLeftToApprovals({ phase, actor, repo }: Work): boolean {
  return phase === 'asking' && (actor === 'approver' || may('approve', { repo }));
}
