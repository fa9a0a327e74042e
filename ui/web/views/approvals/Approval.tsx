// A question that a run waits on, with the buttons that answer it.

import { useLoad, useQuery } from '../../api/query';
import { identity, may } from '../../api/session';
import type { Api } from '../../api/types';
import { deferred } from '../../app/deferred';
import { link } from '../../app/location';
import { Button } from '../../kit/Button';
import { Json } from '../../kit/Code';
import { openDialog } from '../../kit/Dialog';
import { Loaded } from '../../kit/Notice';
import { Time } from '../../kit/Time';
import { useAncestry } from '../run/ancestry';
import { scopeOf } from '../runs/permissions';
import { Decision } from './Decision';
import { ItemName } from './ItemName';
import { requestOf, type Verdict } from './request';
import './approvals.css';

const loadCode = deferred(() => import('./Subject'));

/** The element is made once, because the run is refreshed every few seconds and a diff is large. */
async function loadView(id: string, signal: AbortSignal) {
  const { loadSubject, Subject } = await loadCode();
  const loaded = await loadSubject(id, signal);
  return { digest: loaded.digest, element: <Subject {...loaded} /> };
}

/** With `isBrief`, an approval with a subject has only a link to the page that shows the subject. */
export function Approval({ approval, isBrief }: { approval: Api<'ApprovalView'>; isBrief: boolean }) {
  const { id, request, runId, step, workflow, stepName, approvers, since, until } = approval;
  const { prompt, details, selfApproval, hasSubject, wording } = requestOf(approval);
  const showsSubject = hasSubject && !isBrief;
  const shown = useLoad(showsSubject && [id, request], (signal) => loadView(id, signal), {
    everyMs: Infinity,
  });
  const subject = shown.data?.element;
  const caller = identity.value;
  // Only the run has its user, and the stored workflow or repository that the limits of a token apply to.
  const needsRun = caller?.mode === 'on' && (selfApproval === false || !may('approve'));
  const run = useQuery('/runs/{id}', needsRun && { path: { id: runId } }, { live: false }).data;
  const isOwnRun = selfApproval === false && run && run.labels['orc.user'] === caller?.name;
  const button = (verdict: Verdict) => (
    <Button
      id={verdict}
      kind={verdict === 'approve' ? 'primary' : 'danger'}
      need="approve"
      scope={run && scopeOf(run)}
      unavailable={
        (isOwnRun && 'you started this run, so another person must decide') ||
        (verdict === 'approve' && hasSubject && !subject && 'the subject of this approval has not loaded')
      }
      onClick={() =>
        openDialog(<Decision approval={approval} verdict={verdict} digest={shown.data?.digest} />)
      }
    >
      {wording[verdict][0]}
    </Button>
  );
  return (
    <>
      <div class="approval row" data-testid="approval" data-row>
        <div class="approval-text">
          <p class="approval-prompt">{prompt}</p>
          <p class="hint">
            <ItemName runId={runId} />
            <a href={link(['runs', runId], { step })}>{`${workflow}: ${stepName}`}</a>
            {since && (
              <>
                {' · asked '}
                <Time at={since} />
              </>
            )}
            {until && (
              <>
                {' · times out '}
                <Time at={until} />
              </>
            )}
            {approvers.length > 0 && ` · only ${approvers.join(', ')} may decide`}
          </p>
        </div>
        {hasSubject && isBrief ? (
          <ReviewLink runId={runId} />
        ) : (
          isAmongApprovers(approval) && (
            <div class="row">
              {button('reject')}
              {button('approve')}
            </div>
          )
        )}
      </div>
      {details != null && <Json label="the details of the request" value={details} />}
      {showsSubject && <Loaded query={shown}>{() => subject}</Loaded>}
    </>
  );
}

/** The page of a run shows the approvals of only its first few items, so an item links to its own run. */
function ReviewLink({ runId }: { runId: string }) {
  const ancestry = useAncestry(runId);
  return (
    <a
      class="button primary"
      data-testid="review"
      href={link(['runs', ancestry?.items.length === 0 ? ancestry.top.id : runId])}
    >
      Review
    </a>
  );
}

/** Until access is on, the person names themselves, so every approval is theirs to decide. */
export function isAmongApprovers({ approvers }: Api<'ApprovalView'>): boolean {
  const caller = identity.value;
  const isCaller = (name: string) => (caller?.signedInAt ? name.toLowerCase() : name) === caller?.name;
  return caller?.mode !== 'on' || approvers.length === 0 || approvers.some(isCaller);
}
