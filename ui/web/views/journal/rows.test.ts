import { expect, test } from 'vitest';
import { nameOf, partsOf, rowsOf } from './rows';

/** Each line is `key kind state`, and perhaps `earlier`. The entries are numbered from 1. */
function rows(lines: string[], { open = [] as number[], isLive = true } = {}) {
  const entries = lines.map((line, index) => {
    const [key, kind, state, earlier] = line.split(' ');
    return { number: index + 1, key, kind, state, earlier: earlier ? true : undefined };
  });
  return rowsOf({ entries, open }, isLive).map(
    ({ entry, status, begin }) => `${entry.key} ${status}${begin ? ` from ${begin.number}` : ''}`,
  );
}

test.each([
  [
    'a row stays at the first entry of its key',
    ['a#0 step started', 'b#0 step completed', 'a#0 step failed'],
    {},
    ['a#0 failed from 1', 'b#0 completed'],
  ],
  [
    'a wait that is not open has been dropped',
    ['a#0 sleep waiting', 'b#0 signal waiting'],
    { open: [2] },
    ['a#0 dropped from 1', 'b#0 waiting from 2'],
  ],
  [
    'nothing waits or runs after the end of the function',
    ['a#0 signal waiting', 'b#0 step started'],
    { open: [1], isLive: false },
    ['a#0 dropped from 1', 'b#0 unknown from 2'],
  ],
  [
    'a step that has lost a race no longer runs',
    ['m#0/[k]/r#0/0/a#0 step started', 'm#0/[k]/r#0 race completed', 'm#0/[l]/r#0/0/a#0 step started'],
    {},
    ['m#0/[k]/r#0/0/a#0 unknown from 1', 'm#0/[k]/r#0 completed', 'm#0/[l]/r#0/0/a#0 running from 3'],
  ],
  [
    'a step that an earlier run began does not run, and has no duration',
    ['a#0 step started earlier', 'b#0 step started earlier', 'b#0 step failed'],
    {},
    ['a#0 unknown from 1', 'b#0 failed'],
  ],
  [
    'a retried step begins again',
    ['a#0 call waiting earlier', 'a#0 call failed earlier', 'a#0 call waiting', 'a#0 call completed'],
    {},
    ['a#0 completed from 3'],
  ],
  [
    'a signal may not come in time',
    ['a#0 signal waiting', 'a#0 signal timedOut'],
    {},
    ['a#0 timed_out from 1'],
  ],
])('%s', (_, lines, options, expected) => {
  expect(rows(lines, options)).toEqual(expected);
});

test('a question without an answer has timed out', () => {
  const entries = [{ number: 1, key: 'ask#0', kind: 'ask', state: 'completed', value: { timedOut: true } }];
  expect(rowsOf({ entries, open: [] }, true)[0].status).toBe('timed_out');
});

test.each([
  ['mail#1', '', 'mail#1', 'mail'],
  ['fixes#0/3/fix#0', 'fixes#0 › 3 › ', 'fix#0', 'fix'],
  ['tools#0/[c7]/run[a%2Fb]', 'tools#0 › [c7] › ', 'run[a/b]', 'run'],
  ['a%23b%252F%zz#0', '', 'a#b%2F%zz#0', 'a#b%2F%zz'],
  ['a\u202Eb#0', '', 'a⟨U+202E⟩b#0', 'a\u202Eb'],
])('the key %s has a branch, a step and a name', (key, branch, step, name) => {
  expect({ ...partsOf(key), name: nameOf(key) }).toEqual({ branch, step, name });
});
