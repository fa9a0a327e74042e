import { expect, test } from 'vitest';
import { blocksOf, type Line } from './blocks';
import { unifiedDiff } from './unified-diff';

/** `…` is a gap, `=` an unchanged block and `~` a change. `|` separates the old lines from the new. */
function sketch(diff: string): string[] {
  const side = (lines: Line[]) => lines.map(({ number, text }) => `${number}:${text}`).join(' ');
  return blocksOf(diff.split('\n')).map(
    (block) =>
      `${block.followsGap ? '…' : ''}${block.isChange ? '~' : '='}${side(block.before)}|${side(block.after)}`,
  );
}

test.each([
  ['no diff', '', []],
  ['a changed line', '--- k@1\n+++ k@2\n@@ -1,2 +1,3 @@\n a\n-b\n+c\n+d\n', ['=1:a|1:a', '~2:b|2:c 3:d']],
  ['a new text', '@@ -0,0 +1 @@\n+a\n\\ No newline at end of file\n', ['~|1:a']],
  ['two hunks', '@@ -1 +0,0 @@\n-a\n@@ -9,2 +8 @@\n-b\n c', ['~1:a|', '…~9:b|', '=10:c|8:c']],
  ['lines that look like headers', '@@ -1 +1 @@\n--- a\n+@@ -5 +5 @@', ['~1:-- a|1:@@ -5 +5 @@']],
])('blocks of %s', (_name, diff, expected) => {
  expect(sketch(diff)).toEqual(expected);
});

test.each([
  ['abc', 'abc', []],
  ['', 'a', ['~|1:a']],
  ['aa', 'a', ['=1:a|1:a', '~2:a|']],
  ['abcd', 'xbcyz', ['~1:a|1:x', '=2:b 3:c|2:b 3:c', '~4:d|4:y 5:z']],
  ['abcdefghi', 'abcdXfghi', ['…=2:b 3:c 4:d|2:b 3:c 4:d', '~5:e|5:X', '=6:f 7:g 8:h|6:f 7:g 8:h']],
])('the lines %j compared with %j', (before, after, expected) => {
  expect(sketch(unifiedDiff([...before].join('\n'), [...after].join('\n')))).toEqual(expected);
});

test('long texts are compared without a table of all pairs of lines', () => {
  const text = (first: number) => Array.from({ length: 100_000 }, (_, index) => first + index).join('\n');
  const blocks = blocksOf(unifiedDiff(text(0), text(1)).split('\n'));
  expect(blocks.map(({ before, after }) => [before.length, after.length])).toEqual([[100_000, 100_000]]);
});
