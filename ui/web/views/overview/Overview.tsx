// The start page: the health of the cluster, what needs a person, and the recent work.

import { useLive } from '../../api/live';
import { outdatedSince } from '../../api/nodes';
import { useQuery } from '../../api/query';
import { Button } from '../../kit/Button';
import { PageHeader } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { conditionOf } from '../cluster/Health';
import { openStartRun } from '../workflows/StartRun';
import { Activity } from './Activity';
import { Failures } from './Failures';
import { Figures } from './Figures';
import { FirstRun } from './FirstRun';
import { Health } from './Health';
import { WaitingForYou } from './WaitingForYou';
import './overview.css';

const EVENTS =
  'workflow.*,repository.workChanged,step.approvalAwaited,step.approvalDecided,component.*,cluster.*';

export function Overview() {
  useLive({ types: EVENTS });
  // A node that goes down causes no event.
  const status = useQuery('/status', {}, { everyMs: 5000 });
  const anyRun = useQuery('/runs', { query: { limit: 1, fields: 'id' } });
  const isNew = anyRun.data?.items.length === 0;
  const isCurrent = !outdatedSince.value && status.error === undefined;
  return (
    <>
      <PageHeader
        title="Overview"
        status={isCurrent ? status.data && conditionOf(status.data) : 'unknown'}
        details={status.data && <span class="muted wide-only">as seen by {status.data.cluster.seenBy}</span>}
      >
        {anyRun.data && !isNew && (
          <Button id="start-run" need="write" kind="primary" onClick={() => openStartRun()}>
            Start a run
          </Button>
        )}
      </PageHeader>
      <Loaded query={status}>
        {(loaded) => (
          <>
            {isCurrent && <Health status={loaded} />}
            <Figures status={loaded} isCurrent={isCurrent} />
          </>
        )}
      </Loaded>
      <Loaded query={anyRun}>
        {() =>
          isNew ? (
            <FirstRun />
          ) : (
            <>
              <WaitingForYou />
              <Activity />
              <Failures />
            </>
          )
        }
      </Loaded>
    </>
  );
}
