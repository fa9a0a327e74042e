// Everything about one recorded step, with the buttons that end its wait.

import { useLayoutEffect, useRef } from 'preact/hooks';
import { isNotFound } from '../../api/answers';
import { useQuery } from '../../api/query';
import { linkHere } from '../../app/location';
import { visible } from '../../format/text';
import { Json } from '../../kit/Code';
import { Facts } from '../../kit/Layout';
import { Failure, Loaded, Notice } from '../../kit/Notice';
import { absoluteTime } from '../../kit/Time';
import { Approval } from '../approvals/Approval';
import { RunLink } from '../run/RunLink';
import { SignalButton } from '../run/Signal';
import type { Report, Step } from '../run/steps';
import { durationOf, kindOf, RowStatus } from './columns';
import { nameOf, type Row } from './rows';

const NOTES = new Map([
  ['dropped', 'The function no longer waits here: the branch lost a race, or the function ended.'],
  ['unknown', 'The step began, but no result was recorded. Its effects may have happened.'],
]);

export function RecordedStep({ run, step, row }: { run: Report; step: Step; row: Row }) {
  const { entry, begin, status } = row;
  const { key, kind, error, value } = entry;
  const isWaiting = status === 'waiting';
  const section = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    if (document.activeElement?.matches('.journal a')) section.current?.scrollIntoView({ block: 'nearest' });
  }, []);
  return (
    <section ref={section} class="card card-body stack" aria-label="Recorded step">
      <div class="row">
        <strong class="mono journal-title">{visible(key)}</strong>
        <span class="grow">
          <RowStatus {...row} />
        </span>
        {isWaiting && kind === 'signal' && (
          <SignalButton id="journal-signal" run={run} steps={[{ ...step, signal: nameOf(key) }]} />
        )}
        <a href={linkHere({ entry: '' })}>Close</a>
      </div>
      {NOTES.has(status) && (
        <Notice tone={status === 'unknown' ? 'warn' : 'idle'}>{NOTES.get(status)}</Notice>
      )}
      {error && (
        <Notice tone={status === 'failed' ? 'fail' : 'idle'}>
          <Failure error={error} />
        </Notice>
      )}
      {isWaiting && entry.approvalId && <Question id={entry.approvalId} />}
      <Facts
        inline
        facts={{
          Kind: kindOf(kind),
          Began: begin && absoluteTime(begin.at),
          Ended: begin !== entry && absoluteTime(entry.at),
          Duration: durationOf(row),
          [kind === 'sleep' ? 'Ends' : 'Times out']: isWaiting && entry.until && absoluteTime(entry.until),
          'Child run': begin?.runId && <RunLink id={begin.runId} />,
          'Recorded by': entry.earlier && 'An earlier run, which this run retries',
        }}
      />
      {value !== undefined && value !== null && (
        <Json label={kind === 'restart' ? 'the new input' : 'the recorded result'} value={value} />
      )}
    </section>
  );
}

/** The top of the page has only the first open question of a step. */
function Question({ id }: { id: string }) {
  const query = useQuery('/approvals/{id}', { path: { id } });
  // The question has just been answered, and its entry follows.
  if (isNotFound(query.error)) return null;
  return <Loaded query={query}>{(approval) => <Approval approval={approval} isBrief={false} />}</Loaded>;
}
