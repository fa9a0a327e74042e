// The start page: the health of the cluster, what needs a person, and the recent work.

import { useLive } from '../../api/live';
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

const EVENTS = 'workflow.*,step.approvalAwaited,step.approvalDecided,component.*,cluster.*';

export function Overview() {
  useLive({ types: EVENTS });
  // A node that goes down causes no event.
  const status = useQuery('/status', {}, { everyMs: 5000 });
  const anyRun = useQuery('/runs', { query: { limit: 1, fields: 'id' } });
  const isNew = anyRun.data?.items.length === 0;
  return (
    <>
      <PageHeader
        title="Overview"
        status={status.data && conditionOf(status.data)}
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
            <Health status={loaded} />
            <Figures status={loaded} />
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
