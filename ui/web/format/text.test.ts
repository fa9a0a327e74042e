import { expect, test } from 'vitest';
import { bytes, capitalized, duration, relativeTime, shellWord, words } from './text';

test.each([
  [duration(-5), '0 ms'],
  [duration(999.7), '1.0 s'],
  [duration(9960), '10 s'],
  [duration(59_700), '1 min'],
  [duration(200_000), '3 min 20 s'],
  [duration(86_400_000 + 300_000), '1 d'],
  [relativeTime(0, 1500), 'just now'],
  [relativeTime(0, 200_000), '3 min ago'],
  [relativeTime(5500, 0), 'in 5 s'],
  [bytes(0), '0 B'],
  [bytes(1536), '1.5 KiB'],
  [words('timed_out'), 'Timed out'],
  [words('timedOut'), 'Timed out'],
  [capitalized('no node answers'), 'No node answers'],
  [capitalized('node-2 is down'), 'node-2 is down'],
  [shellWord('run_01'), 'run_01'],
  [shellWord("it's $HOME"), `'it'\\''s $HOME'`],
  [shellWord(''), "''"],
])('%s reads as expected', (written, expected) => {
  expect(written).toBe(expected);
});
