import { expect, test } from 'vitest';
import { awaitsOnlyHost, shownStatus } from './waits';

test.each([
  ['retrying', { reason: 'landing' }, 'waiting'],
  ['retrying', { reason: 'merge' }, 'waiting'],
  ['retrying', { reason: 'timer', detail: 'its change has not landed yet' }, 'retrying'],
  ['retrying', null, 'retrying'],
  ['running', { reason: 'landing' }, 'running'],
])('%s work that waits for %j is shown as %s', (status, waitingFor, shown) => {
  expect(shownStatus({ status, waitingFor })).toBe(shown);
});

test('a landing does not hide the wait of another step', () => {
  const waits = (reason: string, ...because: object[]) => ({ waitingFor: { reason }, because });
  expect(awaitsOnlyHost(waits('landing', waits('landing', waits('landing'))))).toBe(true);
  expect(awaitsOnlyHost(waits('landing', waits('landing', waits('landing'), waits('component'))))).toBe(
    false,
  );
});
