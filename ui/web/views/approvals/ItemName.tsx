// Names the issue and the `foreach` item that a run works on. Two approvals may differ in nothing else.

import { visible } from '../../format/text';
import { useAncestry } from '../run/ancestry';
import { itemName } from '../run/steps';

export function ItemName({ runId }: { runId: string }) {
  const { top, items = [] } = useAncestry(runId) ?? {};
  const issue = top?.git?.event === 'issue' && top.title;
  return (
    <>
      {issue && (
        <strong>
          <bdi>{visible(issue)}</bdi> ·{' '}
        </strong>
      )}
      {items.length > 0 && <strong>Item {items.map(itemName).join(' › ')} · </strong>}
    </>
  );
}
