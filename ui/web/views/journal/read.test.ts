import { expect, test } from 'vitest';
import { lastUnread, readEarlier, readLatest } from './read';

/** Answers as a node does. `asked` has the `after` of each request. */
function stored(length: number, pageSize = 1000) {
  const journal = {
    length,
    restart: { number: 0, state: 'completed' },
    asked: [] as number[],
    async read(after: number) {
      journal.asked.push(after);
      const { length, restart } = journal;
      const first = Math.max(after + 1, restart.state === 'completed' ? restart.number : 0);
      const entries = Array.from({ length: Math.min(pageSize, length - first + 1) }, (_, index) =>
        first + index === restart.number
          ? { ...restart, kind: 'restart' }
          : { number: first + index, kind: 'step', state: 'completed' },
      );
      return { entries, length, open: [length] };
    },
  };
  return journal;
}

/** The first and the last number, and the number of entries. */
const rangeOf = ({ entries }) => [entries[0].number, entries.at(-1).number, entries.length];

test('a long journal is read from its end, and then only after the last number', async () => {
  const journal = stored(99_000);
  const first = await readLatest(journal.read, undefined, 99_000);
  journal.length = 100_000;
  const second = await readLatest(journal.read, first, 99_000);
  const third = await readLatest(journal.read, second, 99_000);
  expect(journal.asked).toEqual([98_800, 99_000, 100_000]);
  expect([rangeOf(third), lastUnread(third)]).toEqual([[98_801, 100_000, 1200], 98_800]);
  expect(third.entries).toBe(second.entries);
});

test('short pages of large values leave no gap', async () => {
  const { read } = stored(300, 7);
  const latest = await readLatest(read, undefined, 300);
  expect(rangeOf(await readEarlier(read, latest, 51))).toEqual([51, 300, 250]);
  expect(lastUnread(await readEarlier(read, latest, 1))).toBe(0);
});

test('a reader that is far behind skips to the end', async () => {
  const journal = stored(10);
  const known = await readLatest(journal.read, undefined, 10);
  journal.length = 90_000;
  expect(rangeOf(await readLatest(journal.read, known, 10))).toEqual([89_801, 90_000, 200]);
  expect(journal.asked).toEqual([0, 10, 89_800]);
});

test.each([
  ['completed', 11, [11, 20, 10]],
  ['completed', 15, [15, 20, 6]],
  ['cancelled', 15, [1, 20, 20]],
])('a restart that is %s at entry %i leaves %j', async (state, number, range) => {
  const journal = stored(10);
  const known = await readLatest(journal.read, undefined, 10);
  Object.assign(journal, { length: 20, restart: { number, state } });
  const latest = await readLatest(journal.read, known, 10);
  expect([rangeOf(latest), lastUnread(latest)]).toEqual([range, 0]);
});

test.each([
  [50, [50, 300, 251]],
  [301, [101, 300, 200]],
])('earlier entries end at a restart at entry %i', async (number, range) => {
  const journal = stored(300);
  const known = await readLatest(journal.read, undefined, 300);
  Object.assign(journal, { length: 301, restart: { number, state: 'completed' } });
  expect(rangeOf(await readEarlier(journal.read, known, 1))).toEqual(range);
});
