import { expect, test } from 'vitest';
import type { Api } from '../../api/types';
import { shownEntries, withoutCommands } from './folds';

/** `orc ` marks a line of the worker, and `b ` a line of a second task. */
function lineOf(text: string): Api<'LogLine'> {
  const stream = text.startsWith('orc ') ? 'system' : 'stdout';
  const taskId = text.startsWith('b ') ? 'b' : 'a';
  return { at: '', node: '', attempt: 1, stream, taskId, text: text.replace(/^(orc|b) /, '') };
}

const script = (lines: string[]) =>
  ['::group::Script', ...lines, '::endgroup::'].map((text) => `orc ${text}`);

test.each([
  ['an ended fold is closed', ['::group::A', '1', '::endgroup::', '2'], '+A|2'],
  ['the older spelling works', ['##[group]A', '1', '##[endgroup]', '##[warning]w'], '+A|Warning: w'],
  ['colours, indents and CRLF do not matter', ['\x1b[1m ::group::A\r', '1', '::endgroup::\r'], '+A'],
  ['a fold without an end is open', ['::group::', '1'], '-Group|1'],
  ['an end without a fold is left out', ['1', '::endgroup::', '2'], '1|2'],
  ['folds nest', ['::group::A', '::group::B', '1', '::endgroup::', '2'], '-A|+B|2'],
  ['a closed fold hides inner ones', ['::group::A', '::group::B', '::endgroup::', '::endgroup::'], '+A'],
  [
    'an error opens the folds around it',
    ['::group::A', '::group::B', '::error::e', '::endgroup::', '::endgroup::'],
    '-A|-B|Error: e',
  ],
  ['another task stays outside', ['::group::A', 'b 1', 'b ::endgroup::', '2', '::endgroup::'], '+A|1'],
  [
    'a short script is open, and is not read',
    script(['::group::A', '::error::e']),
    '-Script|::group::A|::error::e',
  ],
  ['a long script is closed', script(Array(11).fill('true')), '+Script'],
  ['an error names its place', ['::error file=a.py,line=3,title=T::5%25 a::b'], 'Error: a.py:3: T: 5% a::b'],
  ['other text is no command', ['x ::group::A', '::errors::', '::error'], 'x ::group::A|::errors::|::error'],
])('%s', (_, texts, expected) => {
  const shown = shownEntries(texts.map(lineOf), new WeakMap(), true);
  const marked = shown.map(({ begins, text }) => (begins ? (begins.isOpen ? '-' : '+') : '') + text);
  expect(marked.join('|')).toBe(expected);
});

test.each([
  ['exit code 1: ::error::broken', 'exit code 1: Error: broken'],
  [
    'exit code 1: ::group::A\n1\n  ::error file=a.py,line=3::x\n::endgroup::\n##[warning]w',
    'exit code 1: 1\nError: a.py:3: x\nWarning: w',
  ],
  ['std::error::Error\n::errors::\n::error', 'std::error::Error\n::errors::\n::error'],
])('the error %j reads as its log does', (message, expected) => {
  expect(withoutCommands(message)).toBe(expected);
});
