import { expect, test } from 'vitest';
import { edgesOf } from './edges';

test.each([
  ['a diamond keeps all links', { a: '', b: 'a', c: 'a', d: 'bc' }, 'ab ac bd cd'],
  ['a blocker outside the plan has no link', { a: 'x', b: 'a' }, 'ab'],
  ['a cycle loses one link', { a: 'c', b: 'a', c: 'bc' }, 'bc ca'],
])('%s', (_, plan, expected) => {
  const tasks = Object.entries(plan).map(([name, blockers]) => ({ name, blockers: [...blockers] }));
  expect(edgesOf(tasks).map(({ from, to }) => from + to)).toEqual(expected.split(' '));
});
