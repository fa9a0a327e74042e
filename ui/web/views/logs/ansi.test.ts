import { expect, test } from 'vitest';
import { pieces } from './ansi';

test.each([
  ['plain <b>', ['plain <b>|']],
  ['\x1b[1;31mred\x1b[22m thin\x1b[m.', ['red|tone-fail logs-bold', ' thin|tone-fail', '.|']],
  ['\x1b[92mok\x1b[39m.', ['ok|tone-ok', '.|']],
  ['\x1b[38;5;31ma\x1b[48;2;1;31;32mb', ['a|', 'b|']],
  ['\x1b[2K\x1b(Ba\x1b]8;;http://x\x1b\\b\x1b]0;title\x07\x1b', ['a|', 'b|']],
  ['10%\r100%\r\x1b[K', ['100%|']],
  ['a\nb', ['a↵b|']],
  ['', []],
])('%j is shown as %j', (line, expected) => {
  expect(pieces(line).map((piece) => `${piece.text}|${piece.class}`)).toEqual(expected);
});
