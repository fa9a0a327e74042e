import { expect, test } from 'vitest';
import { headingOf } from './entries';

test('the rounds of a step have distinct headings', () => {
  const files = [
    { name: 'orc.transcript.1.2', step: 'plan' },
    { name: 'orc.transcript.2.3', step: 'plan' },
    { name: 'orc.transcript.1.5', step: 'work.code' },
    { name: 'orc.transcript.2.7', step: 'work.code' },
    { name: 'orc.transcript.1.9', step: 'work.code' },
  ];
  expect(files.map((file) => headingOf(file, files))).toEqual([
    'plan, attempt 1',
    'plan, attempt 2',
    'work.code (1 of 3), attempt 1',
    'work.code (2 of 3), attempt 2',
    'work.code (3 of 3), attempt 1',
  ]);
});
