// The current statuses and reviews of a change's commit on its git host.

import { useQuery } from '../../api/query';
import { visible } from '../../format/text';
import { Facts } from '../../kit/Layout';
import { ErrorNotice, Notice } from '../../kit/Notice';
import { Status } from '../../kit/Status';

/** Each load costs calls to the host. */
const REFRESH = { everyMs: 30_000, live: false };

/** It has its own call, so a slow host does not delay the diff. */
export function Readiness({ id }: { id: string }) {
  const { data, error } = useQuery('/approvals/{id}', { path: { id }, query: { readiness: true } }, REFRESH);
  if (error) return <ErrorNotice error={error} />;
  if (!data?.readiness) return null;
  const { statuses, reviews, incomplete } = data.readiness;
  const none = !incomplete && 'None';
  const statusRows = statuses.map(({ name, state }, index) => (
    <div key={index}>
      <Status status={state} /> <code>{visible(name)}</code>
    </div>
  ));
  const reviewRows = reviews.map(({ author, approved, isOutdated }) => (
    <div key={author}>
      <Status status={approved ? 'ok' : 'failed'} label={approved ? 'Approved' : 'Changes requested'} /> by{' '}
      {visible(author)}
      {isOutdated && ' (at another commit)'}
    </div>
  ));
  const facts = {
    Statuses: statuses.length > 0 ? statusRows : none,
    Reviews: reviews.length > 0 ? reviewRows : none,
  };
  return (
    <div class="stack" data-testid="readiness">
      <Facts facts={facts} />
      {incomplete && (
        <Notice tone="warn">
          The statuses and reviews are incomplete, so look at the pull request: {visible(incomplete)}
        </Notice>
      )}
    </div>
  );
}
