// Everything about one step: its error, summary, attempts, items, log, input and output.

import { useRef } from 'preact/hooks';
import { useLoad, useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { deferred } from '../../app/deferred';
import { linkHere } from '../../app/location';
import { capitalized, dollars, duration, words } from '../../format/text';
import { Json } from '../../kit/Code';
import { CopyId } from '../../kit/Copy';
import { Facts } from '../../kit/Layout';
import { ErrorNotice, Loaded, Loading, Notice, Prose } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { now, Time } from '../../kit/Time';
import { withoutCommands } from '../logs/folds';
import { LogViewer } from '../logs/LogViewer';
import { attemptsOf } from '../tasks/attempts';
import { WorkerLink } from '../tasks/links';
import { awaitsHost } from '../tasks/waits';
import { Attempts } from './Attempts';
import { FailedTests, testCounts, testsOf } from './FailedTests';
import { Items } from './Items';
import { RerunButton } from './Rerun';
import { PlayButton } from './RunActions';
import { RunLink } from './RunLink';
import type { Row } from './rows';
import { SignalButton } from './Signal';
import { Summary } from './Summary';
import { spansOf, timeIn } from './spans';
import { hasFailed, outermost, type Report, type Step } from './steps';

const loadJournal = deferred(() => import('../journal/Journal'));

interface Props {
  run: Report;
  steps: Step[];
}

interface PanelProps extends Props {
  rows: Row[];
  isLoading: boolean;
  path: string;
  failed?: string;
}

export function StepPanel({ run, steps, rows, isLoading, path, failed }: PanelProps) {
  // An item of a long list may have no row. The panel of its step lists it.
  const list = !isLoading && path.replace(/\[\d+\]$/, '');
  const row = rows.find((row) => row.path === path) ?? rows.find((row) => row.path === list);
  const items = rows.filter((outer) => outer.item && path.startsWith(outer.path) && outer !== row);
  return (
    <Panel
      label="Step"
      title={row ? [...items, row].map(({ title }) => title).join(' › ') : path}
      status={row?.status}
      actions={row && <StepActions run={run} steps={steps} row={row} />}
      close={linkHere({ step: '', entry: '', from: '' })}
      closeLabel="Close the step"
      testId="step-panel"
      class="run-panel"
    >
      {row?.step ? (
        <StepBody {...row} step={row.step} isInBanner={path === failed} />
      ) : isLoading ? (
        <Loading />
      ) : row?.item ? (
        <>
          <Obstacle step={row.item} />
          <Summary row={row} />
          <Value name="Item" value={row.item.value} />
          <Value name="Output" value={row.item.output} />
        </>
      ) : (
        <ErrorNotice error="this run has no such step now: pick one from the list" />
      )}
    </Panel>
  );
}

function StepActions({ run, steps, row: { path, owner, step } }: Props & { row: Row }) {
  const from = outermost(path);
  const item = /^\[(\d+)/.exec(path.slice(from.length))?.[1];
  return (
    <>
      {step?.details.playable && <PlayButton id="step-play" run={owner} step={step} />}
      {step?.signal && !step.endedAt && <SignalButton id="step-signal" run={owner} steps={[step]} />}
      <RerunButton id="step-rerun" run={run} steps={steps} from={from} item={item}>
        {item ? 'Rerun this item' : from === path ? 'Rerun from here' : 'Rerun from its block'}
      </RerunButton>
    </>
  );
}

function StepBody({ owner: run, step, item, isInBanner }: Row & { step: Step; isInBanner: boolean }) {
  const report = useQuery('/runs/{id}/steps/{step}', { path: { id: run.id, step: step.id } });
  // Before each look at the host, a waiting step is in the queue like a new one. Its log stays in place meanwhile.
  const hasWaited = useRef(false);
  hasWaited.current ||= awaitsHost(step);
  const log =
    item && step.type === 'parallel'
      ? { run: run.id }
      : logOf(run, step, report.data?.taskId, hasWaited.current);
  const tests = testsOf(step);
  const cost = new Map(Object.entries(run.stepCostsUsd ?? {})).get(step.id);
  const failures = tests?.failed ? (
    <Notice tone="fail">
      <FailedTests tests={tests} />
    </Notice>
  ) : undefined;
  // Each round and each inner step counts its own attempts.
  const isOneTask = step.type === 'task' && !step.details.round;
  return (
    <>
      {!isInBanner && (failures ?? <Obstacle step={step} />)}
      <Summary row={{ step, item }} />
      {step.items && <Items run={run} step={step} counts={step.items} />}
      {step.journal && (
        <DeferredJournal key={step.journal.taskId} run={run} step={step} source={step.journal} />
      )}
      {log && <LogViewer source={{ ...log, isOneTask }} attempt={(isOneTask && step.attempts) || 1} />}
      <Facts
        inline
        facts={{
          ...factsOf(step, report.data),
          Cost: cost !== undefined && dollars(cost, run.guessedSteps?.includes(step.id)),
          Tests: tests && testCounts(tests),
          'Run of the item': item && <RunLink id={run.id} />,
        }}
      />
      {(isInBanner || failures) && <Obstacle step={step} />}
      {(step.attempts > 1 || step.status === 'retrying') && <Attempts step={step} />}
      <Value name="Item" value={item?.value} />
      <Loaded query={report}>{({ input }) => <Value name="Input" value={input} />}</Loaded>
      <Value name="Output" value={step.output} />
    </>
  );
}

function DeferredJournal(props: { run: Report; step: Step; source: Api<'JournalRef'> }) {
  const code = useLoad([], loadJournal, { everyMs: Infinity });
  return <Loaded query={code}>{({ Journal }) => <Journal {...props} />}</Loaded>;
}

/** The log of a reused step belongs to the earlier run, and only its task leads there. */
function logOf(run: Report, step: Step, task: string | undefined, hasWaited: boolean) {
  if (step.isReused) return task && may('read') ? { task } : undefined;
  const hasBegun = step.attempts > 0 || step.items?.total || (step.type === 'block' && step.childRunId);
  // An attempt that ends with a wait is not counted, but its log has the reason.
  return hasBegun || hasWaited ? { run: run.id, step: step.id } : undefined;
}

/** Why the step failed, was skipped or waits. */
function Obstacle({ step }: { step: Pick<Step, 'status'> & Partial<Step> }) {
  const { error, waitingFor } = step;
  return (
    <>
      {error && (
        <Notice tone={hasFailed(step) ? 'fail' : step.endedAt ? 'idle' : 'warn'}>
          <p>
            <strong class="mono">{error.code}</strong> <Prose text={withoutCommands(error.message)} />
          </p>
        </Notice>
      )}
      {waitingFor && (
        <Notice tone="wait">
          <Prose text={capitalized(waitingFor.detail ?? waitingFor.reason)} />
          {waitingFor.until && (
            <>
              {' '}
              (ends <Time at={waitingFor.until} />)
            </>
          )}
        </Notice>
      )}
    </>
  );
}

function factsOf(step: Step, report: Api<'StepReport'> | undefined) {
  const { details, childRunId, cachedFrom, decision } = step;
  const spans = spansOf(step, step.endedAt ? 0 : now.value);
  const attempts = attemptsOf(step);
  const worker = attempts.at(-1)?.worker ?? step.component;
  const position = (of?: Api<'CountOf'>) => of && `${of.number} of ${of.max}`;
  return {
    Id: <CopyId id={step.id} />,
    Type: words(step.type),
    Action: report?.action,
    Started: spans[0] && <Time at={spans[0].from} />,
    'Queue wait': spans[0]?.kind === 'queue' && duration(timeIn(spans, 'queue')),
    [step.type === 'task' && !awaitsHost(step) && !step.journal ? 'Run time' : 'Duration']:
      spans.some(({ kind }) => kind === 'work') && duration(timeIn(spans, 'work')),
    Worker: worker && (may('read') ? <WorkerLink id={worker} /> : worker),
    Condition: typeof decision === 'boolean' && String(decision),
    Round: position(details.round),
    Attempt: position(details.attempt),
    Image: details.image,
    Workspace: details.workspace,
    Template: details.template,
    'Won by': details.winners?.join(', '),
    Result: step.isReused && 'Reused from an earlier run',
    'Cached from': cachedFrom && <RunLink id={cachedFrom} />,
    'Inner steps': childRunId && <RunLink id={childRunId}>Open the child run</RunLink>,
  };
}

function Value({ name, value }: { name: string; value: unknown }) {
  if (value === null || value === undefined) return null;
  return (
    <>
      <h3>{name}</h3>
      <Json label={`${name} of the step`} value={value} />
    </>
  );
}
