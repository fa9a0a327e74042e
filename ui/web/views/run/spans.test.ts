import { expect, test } from 'vitest';
import { spansOf } from './spans';

const at = (ms: number) => new Date(ms).toISOString();
const ended = (from: number, to: number, code?: string) => ({
  startedAt: at(from),
  endedAt: at(to),
  error: code && { code },
});

test.each([
  ['has not started', { startedAt: null }, ''],
  ['is in the queue', { status: 'ready', attempts: 0 }, 'queue 0-100'],
  ['runs', { runningSince: at(30) }, 'queue 0-30, running 30-100'],
  ['waits for a person', { type: 'approval', status: 'waiting', attempts: 0 }, 'waiting 0-100'],
  [
    'waits for its landing',
    { status: 'waiting', attempts: 0, waitingFor: { reason: 'landing' } },
    'waiting 0-100',
  ],
  [
    'waits for its landing after a failure',
    { status: 'waiting', waitingFor: { reason: 'landing' }, history: [ended(5, 10, 'EXIT_1')] },
    'queue 0-5, failed 5-10, waiting 10-100',
  ],
  ['backs off', { history: [ended(5, 10, 'EXIT_1')] }, 'queue 0-5, failed 5-10, back-off 10-100'],
  [
    'completed in its second attempt',
    { attempts: 2, endedAt: at(50), history: [ended(5, 10, 'EXIT_1'), ended(40, 50)] },
    'queue 0-5, failed 5-10, back-off 10-40, completed 40-50',
  ],
  [
    'has forgotten its first attempts',
    { attempts: 9, endedAt: at(50), history: [ended(40, 50)] },
    'back-off 0-40, completed 40-50',
  ],
  [
    'had its start reset',
    { startedAt: at(50), endedAt: at(50), history: [ended(5, 50)] },
    'queue 5-5, completed 5-50',
  ],
  [
    'repeats, whose earlier rounds are no queue time',
    { details: { round: { number: 3 } }, runningSince: at(80) },
    'completed 0-80, running 80-100',
  ],
  [
    'is between two rounds',
    { details: { round: { number: 2 } }, status: 'waiting', attempts: 0 },
    'waiting 0-100',
  ],
  ['is a function, whose waits are no queue time', { journal: {}, runningSince: at(80) }, 'running 0-100'],
  [
    'is a function that waits in its second attempt',
    { journal: {}, status: 'waiting', history: [ended(5, 10, 'HANDLER_ERROR')] },
    'failed 0-10, waiting 10-100',
  ],
  ['started after the time of the browser', { runningSince: at(120) }, 'queue 0-120, running 120-120'],
])('the spans of a step that %s', (_, fields, expected) => {
  const spans = spansOf({ type: 'task', attempts: 1, details: {}, startedAt: at(0), ...fields }, 100);
  expect(spans.map(({ kind, status, from, to }) => `${status ?? kind} ${from}-${to}`).join(', ')).toBe(
    expected,
  );
});
