// A question that a run waits on, with the buttons that answer it.

import { isObject } from '../../api/json';
import { useQuery } from '../../api/query';
import { identity, may } from '../../api/session';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { Time } from '../../kit/Time';
import { scopeOf } from '../runs/permissions';
import { Decision } from './Decision';
import { ItemName } from './ItemName';
import './approvals.css';

export function Approval({ approval }: { approval: Api<'ApprovalView'> }) {
  const { runId, step, workflow, stepName, approvers, since, until } = approval;
  const { prompt, form, selfApproval } = isObject(approval.request) ? approval.request : {};
  const caller = identity.value;
  // Only the run has its user, and the stored workflow that the limits of a token apply to.
  const needsRun = caller?.mode === 'on' && (selfApproval === false || !may('read'));
  const run = useQuery('/runs/{id}', needsRun && { path: { id: runId } }, { live: false }).data;
  const isOwnRun = selfApproval === false && run && run.labels['orc.user'] === caller?.name;
  const button = (verdict: 'approve' | 'reject', text: string) => (
    <Button
      id={verdict}
      kind={verdict === 'approve' ? 'primary' : 'danger'}
      need="approve"
      scope={run && scopeOf(run)}
      unavailable={isOwnRun && 'you started this run, so another person must decide'}
      onClick={() =>
        openDialog(<Decision approval={approval} verdict={verdict} prompt={String(prompt)} schema={form} />)
      }
    >
      {text}
    </Button>
  );
  return (
    <div class="approval row" data-testid="approval" data-row>
      <div class="approval-text">
        <p class="approval-prompt">{String(prompt)}</p>
        <p class="hint">
          <ItemName runId={runId} />
          <a href={link(['runs', runId], { step })}>{`${workflow}: ${stepName}`}</a> · asked{' '}
          <Time at={since} />
          {until && (
            <>
              {' · times out '}
              <Time at={until} />
            </>
          )}
          {approvers.length > 0 && ` · only ${approvers.join(', ')} may decide`}
        </p>
      </div>
      {isAmongApprovers(approval) && (
        <div class="row">
          {button('reject', 'Reject')}
          {button('approve', 'Approve')}
        </div>
      )}
    </div>
  );
}

/** Until access is on, the person names themselves, so every approval is theirs to decide. */
export function isAmongApprovers({ approvers }: Api<'ApprovalView'>): boolean {
  const caller = identity.value;
  return caller?.mode !== 'on' || approvers.length === 0 || approvers.includes(caller.name ?? '');
}
