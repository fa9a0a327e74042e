import { expect, test } from 'vitest';
import { headingOf } from './wording';

const error = { code: 'EXIT_1', message: 'exit code 1: it broke' };

test.each([
  [{ summary: 'it failed: EXIT_1: exit code 1: it broke', error }, 'the run failed: exit code 1: it broke'],
  [{ summary: 'it failed: EXIT_1: ', error: { ...error, message: '' } }, 'the run failed: EXIT_1: '],
  [{ summary: 'stopped by `gate`: it completed' }, 'stopped by `gate`: the run completed'],
  [{ summary: 'it waits: no worker offers `gpu`' }, 'no worker offers `gpu`'],
])('the heading of %j', (explanation, heading) => {
  expect(headingOf('run', explanation)).toBe(heading);
});
