// The view of one run: what it is, what it needs from a person, and its tabs.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useLive } from '../../api/live';
import { useLoad } from '../../api/query';
import { deferred } from '../../app/deferred';
import { linkHere, param, setParams } from '../../app/location';
import { CopyId } from '../../kit/Copy';
import { Card, currentTab, PageHeader, Tabs } from '../../kit/Layout';
import { isNarrow } from '../../kit/media';
import { Loaded } from '../../kit/Notice';
import { IssueFacts, showsReason, useWork } from '../agents/IssueFacts';
import { Approval } from '../approvals/Approval';
import { Explanation } from '../explain/Explanation';
import { LogViewer } from '../logs/LogViewer';
import { ChangeFacts } from '../repositories/change';
import { awaitsOnlyHost } from '../tasks/waits';
import { TranscriptTab } from '../transcript/TranscriptTab';
import { useAncestry } from './ancestry';
import { ChildrenTab } from './ChildrenTab';
import { DataTab } from './DataTab';
import { DefinitionTab } from './DefinitionTab';
import { EventsTab } from './EventsTab';
import { FailureBanner, LastLines, RetriedSteps, TestHistory, Warnings } from './Highlights';
import { type LoadedRun, loadRun } from './load';
import { RunActions } from './RunActions';
import { RunFacts } from './RunFacts';
import { GraphTab, StepsTab } from './StepsTab';
import { itemLabel, type Report } from './steps';
import { useTabs } from './tabs';
import './run.css';

/** The events of blocks and items belong to child runs, so they are not on the stream of this run. */
const ACTIVE_EVERY_MS = 2000;

const loadChangeTab = deferred(() => import('../changes/ChangeTab'));

export function Run({ id }: { id: string }) {
  useLive({ run: id });
  const [hasEnded, setEnded] = useState(false);
  const query = useLoad([id], (signal) => loadRun(id, signal), hasEnded ? {} : { everyMs: ACTIVE_EVERY_MS });
  const run = query.data?.run;
  useEffect(() => setEnded(Boolean(run?.endedAt)), [run?.endedAt]);
  const { top, items = [], call } = useAncestry(run?.parent && id) ?? {};
  const title = run?.title ?? top?.title ?? run?.workflow ?? 'Run';
  return (
    <>
      <PageHeader
        title={[...items.map(itemLabel), call ?? [], title].flat().join(' · ')}
        parent="runs"
        status={run?.status}
        details={<CopyId id={id} short />}
      >
        {query.data && <RunActions {...query.data} />}
      </PageHeader>
      <Loaded query={query}>{(loaded) => <Body {...loaded} isCall={call !== undefined} />}</Loaded>
    </>
  );
}

function Body({ run, steps, failed, explanation, approvals, isCall }: LoadedRun & { isCall: boolean }) {
  // The graph of a run that is one function would show nothing of its work.
  const opened = failed ?? (steps.length === 1 && steps[0]?.journal ? steps[0].id : undefined);
  useEffect(() => {
    // On a phone, the panel would push the list of steps off the screen.
    if (opened && !param('step') && !isNarrow.value) setParams({ step: opened });
  }, [opened]);
  const tabs = useTabs(run);
  const content: Record<string, ComponentChildren> = {
    steps: <StepsTab run={run} steps={steps} failed={failed} />,
    graph: <GraphTab run={run} steps={steps} failed={failed} />,
    logs: (
      <div class="run-whole-tab">
        <LogViewer source={{ run: run.id }} />
      </div>
    ),
    transcript: <TranscriptTab run={run} />,
    change: <DeferredChangeTab run={run} />,
    events: <EventsTab id={run.id} />,
    data: <DataTab run={run} />,
    definition: <DefinitionTab run={run} />,
    children: <ChildrenTab run={run} />,
  };
  const work = useWork(run);
  // The explanation is vaguer than the work's reason, and it disappears during each look at the host.
  const isExplained = showsReason(run, work) && explanation && awaitsOnlyHost(explanation);
  const hrefOf = (step: string) => linkHere({ tab: '', step, items: '', entry: '', from: '' });
  return (
    <>
      {work && <IssueFacts run={run} work={work} />}
      {run.git && <ChangeFacts git={run.git} title={run.title} />}
      <RunFacts run={run} isCall={isCall} />
      {failed && run.failedStep ? (
        <FailureBanner run={run} step={run.failedStep} href={hrefOf(failed)} hints={explanation?.unblock} />
      ) : (
        explanation &&
        !isExplained && (
          <Explanation subject="run" explanation={explanation} hrefOf={hrefOf}>
            {run.failedStep && <LastLines {...run.failedStep} />}
          </Explanation>
        )
      )}
      <RetriedSteps run={run} />
      <TestHistory run={run} />
      <Warnings run={run} />
      {approvals.map((approval) => (
        <Card key={approval.id}>
          <Approval approval={approval} isBrief={currentTab(tabs) !== 'steps'} />
        </Card>
      ))}
      <Tabs label="Parts of the run" tabs={tabs} />
      {content[currentTab(tabs)]}
    </>
  );
}

function DeferredChangeTab({ run }: { run: Report }) {
  const code = useLoad([], loadChangeTab, { everyMs: Infinity });
  return <Loaded query={code}>{({ ChangeTab }) => <ChangeTab run={run} />}</Loaded>;
}
