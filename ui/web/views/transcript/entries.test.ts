import { expect, test } from 'vitest';
import { headingOf } from './entries';

test('the rounds of a step have distinct headings', () => {
  const files = [
    { name: 'orc.transcript.1.3', step: 'plan', runId: 'top' },
    { name: 'orc.transcript.1.5', step: 'work.code', runId: 'first' },
    { name: 'orc.transcript.2.7', step: 'work.code', runId: 'first' },
    { name: 'orc.transcript.1.9', step: 'work.code', runId: 'second' },
  ];
  expect(files.map((file) => headingOf(file, files))).toEqual([
    'plan, attempt 1',
    'work.code (1 of 2), attempt 1',
    'work.code (1 of 2), attempt 2',
    'work.code (2 of 2), attempt 1',
  ]);
});
