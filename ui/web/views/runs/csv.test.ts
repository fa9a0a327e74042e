import { expect, test } from 'vitest';
import { csvLine } from './csv';

test.each([
  [['a', 0, null, undefined], 'a,0,,'],
  [['a,b', 'say "x"', 'a\nb'], '"a,b","say ""x""","a\nb"'],
  [['=1+1', ' +1', '-1', '@a', 'a;=1'], `'=1+1,' +1,'-1,'@a,"a;=1"`],
  [[{ team: 'ml' }], '"{""team"":""ml""}"'],
])('%j is written as %j', (cells, line) => {
  expect(csvLine(cells)).toBe(`${line}\r\n`);
});
