// The part of a log that is in memory. It grows by pages at one end, and then drops pages at the other.

import { computed, signal } from '@preact/signals';
import { api } from '../../api/client';
import type { Api, Options } from '../../api/types';
import { type Entry, entriesOf, type Fold, lastCutFoldEnd, read, shownEntries } from './folds';

/** The lines of a step that is one task need no prefix with their origin. */
export type LogSource = { run: string; step?: string; isOneTask?: boolean } | { task: string };
export type Line = Api<'LogLine'>;

const PAGE_LINES = 500;
const SHOWN_LINES_MAX = 3000;
/** Includes the lines in closed folds. */
const HELD_LINES_MAX = 20_000;
/** The most lines that the API returns at once. */
export const READ_LINES_MAX = 5000;
/** More lines than a window has room for. */
const IN_SIGHT_LINES = 100;
/** A linked line is shown below this many of the lines before it. */
const CONTEXT_LINES = 3;
const COUNT_RETRY_MS = 10_000;
const POLL_MS = 1000;
const RETRY_MS = 5000;
/** The log of an ended task continues if the task is retried. */
const ENDED_POLL_MS = 10_000;

/** An end of the log, or the number of a line. */
type Place = 'start' | 'end' | number;

/** Lines between two cursors. The first page of the log has no `start`. */
interface Page {
  lines: Line[];
  start?: string;
  end: string;
  missing: string[];
}

interface Contents {
  pages: Page[];
  /** The position of the first line. It counts from the page at which the window was opened. */
  offset: number;
  /** Changes when the window is opened at another place. */
  opening: { at: Place };
  /** The line number of position 0. In a long log, it is unknown until the nodes have counted the lines. */
  firstNumber?: number;
  hasLater: boolean;
  hasEnded: boolean;
}

export class LogWindow {
  readonly contents = signal<Contents | undefined>(undefined);
  readonly error = signal<unknown>(undefined);
  /** Whether the window stays at the end of the log. */
  readonly follows = signal(true);
  /** The lines that no fold hides. */
  readonly entries = computed(() => {
    this.#toggleCount.value;
    return this.#entriesOf(this.contents.value?.pages ?? []);
  });
  /** Whether a fold is open, by its first line, if the default does not apply. */
  readonly #choices = new WeakMap<Line, boolean>();
  readonly #toggleCount = signal(0);
  /** Whether the last lines show the rest of a fold, which earlier pages may close. */
  readonly #showsCutFold = computed(() => {
    const entries = this.entries.value;
    if (this.search || this.isFull || entries.length + PAGE_LINES > SHOWN_LINES_MAX) return false;
    const end = lastCutFoldEnd(linesOf(this.contents.value?.pages ?? []));
    return end >= 0 && end >= (entries.at(-IN_SIGHT_LINES)?.index ?? 0);
  });
  #countAfter = -Infinity;
  #wanted?: Place;
  #isBusy = false;
  #lastReadAt = -Infinity;

  constructor(
    readonly source: LogSource,
    readonly search: string,
    /** The lines of earlier attempts are left out. */
    readonly firstAttempt = 1,
    place: Place = 'end',
  ) {
    this.#wanted = place;
    this.follows.value = place === 'end';
  }

  jumpTo(place: 'start' | 'end'): void {
    this.#wanted = place;
    this.follows.value = place === 'end';
    this.advance({});
  }

  toggle({ header, isOpen }: Fold): void {
    this.follows.value = false;
    this.#choices.set(header, !isOpen);
    this.#toggleCount.value++;
  }

  /** Whether folds hide so much that a further page would displace lines that may be in sight. */
  get isFull(): boolean {
    return lineCount(this.contents.value?.pages ?? []) + PAGE_LINES > HELD_LINES_MAX;
  }

  /** Reads the page that the reader needs next, if there is one. Call it after scrolling, and at intervals. */
  async advance(near: { start?: boolean; end?: boolean }): Promise<void> {
    const contents = this.contents.peek();
    const idleMs = performance.now() - this.#lastReadAt;
    if (this.#isBusy || (this.error.peek() && idleMs < RETRY_MS)) return;
    const follows = this.follows.peek();
    const isDue = contents?.hasLater || idleMs >= (contents?.hasEnded ? ENDED_POLL_MS : POLL_MS);
    if (contents) this.#count(contents);
    let reading: Promise<Contents>;
    // A writer that is faster than the pages would otherwise leave the window further and further behind.
    if (this.#wanted || !contents || (follows && contents.hasLater))
      reading = this.#open(this.#wanted ?? 'end');
    else if ((near.start || (follows && this.#showsCutFold.peek())) && contents.pages[0]?.start)
      reading = this.#prepend(contents);
    else if ((near.end || follows) && isDue) reading = this.#append(contents);
    else return;
    this.#isBusy = true;
    try {
      const loaded = await reading;
      const current = this.contents.peek();
      // The count may have arrived in the meantime.
      if (current?.opening === loaded.opening) loaded.firstNumber ??= current.firstNumber;
      this.contents.value = loaded;
      this.error.value = undefined;
    } catch (error) {
      this.error.value = error;
    }
    this.#isBusy = false;
    this.#lastReadAt = performance.now();
  }

  async #open(at: Place): Promise<Contents> {
    if (typeof at === 'number') return this.#openAtLine(at);
    let page = await this.#read(at === 'end' ? { tail: PAGE_LINES } : { limit: PAGE_LINES });
    let { skipped } = page;
    while (at === 'start' && page.isEarlier && page.more) {
      page = { ...(await this.#read({ from: page.next, limit: PAGE_LINES })), previous: undefined };
      skipped += page.skipped;
    }
    if (this.#wanted === at) this.#wanted = undefined;
    const pages = [pageOf(page, page.previous, page.next)];
    const firstNumber = at === 'start' || page.isFirst ? skipped + 1 : undefined;
    const hasLater = at === 'start' && page.more;
    this.#countAfter = -Infinity;
    return { pages, offset: 0, opening: { at }, firstNumber, hasLater, hasEnded: page.ended };
  }

  /** Only reading the earlier lines finds a number. A number beyond the log leads to its end. */
  async #openAtLine(at: number): Promise<Contents> {
    let [from, passed]: [string | undefined, number] = [undefined, 0];
    while (passed < at - 1 - CONTEXT_LINES) {
      const page = await readLog(this.source, {
        from,
        limit: Math.min(READ_LINES_MAX, at - 1 - CONTEXT_LINES - passed),
      });
      if (!page.more) {
        this.#wanted = undefined;
        this.follows.value = true;
        return this.#open('end');
      }
      [from, passed] = [page.next, passed + page.items.length];
    }
    const page = await this.#read({ from, limit: PAGE_LINES });
    if (this.#wanted === at) this.#wanted = undefined;
    const linked = entriesOf(page.items).find(({ index }) => passed + index + 1 === at);
    for (let fold = linked?.within; fold; fold = fold.parent) this.#choices.set(fold.header, true);
    const pages = [pageOf(page, from, page.next)];
    return {
      pages,
      offset: 0,
      opening: { at },
      firstNumber: passed + 1,
      hasLater: page.more,
      hasEnded: page.ended,
    };
  }

  async #prepend(contents: Contents): Promise<Contents> {
    const before = contents.pages[0]?.start as string;
    const page = await this.#read({ before, limit: PAGE_LINES });
    const pages = [pageOf(page, page.previous, before), ...contents.pages];
    this.#keepShownLines(pages);
    while (this.#isTooLong(pages)) pages.pop();
    const hasLater = contents.hasLater || pages.length <= contents.pages.length;
    const offset = contents.offset - page.items.length;
    const firstNumber = page.isFirst ? page.skipped + 1 - offset : contents.firstNumber;
    return { ...contents, pages, offset, firstNumber, hasLater };
  }

  async #append(contents: Contents): Promise<Contents> {
    const last = contents.pages.at(-1) as Page;
    const page = await this.#read({ from: last.end, limit: PAGE_LINES });
    const added = pageOf(page, last.end, page.next);
    // A page also has the lines of the nodes that the page before it lacks.
    const pages = [...contents.pages.slice(0, -1), { ...last, missing: [] }, added];
    if (last.lines.length + added.lines.length <= PAGE_LINES) {
      pages.splice(-2, 2, { ...added, start: last.start, lines: last.lines.concat(added.lines) });
    }
    let { offset } = contents;
    this.#keepShownLines(pages);
    while (this.#isTooLong(pages)) offset += pages.shift()?.lines.length ?? 0;
    return { ...contents, pages, offset, hasLater: page.more, hasEnded: page.ended };
  }

  /** Counting reads the whole log, so the lines do not wait for it. A search has no line numbers. */
  async #count({ pages, offset, opening, firstNumber, hasLater }: Contents): Promise<void> {
    if (firstNumber !== undefined || this.search || hasLater || performance.now() < this.#countAfter) return;
    this.#countAfter = Infinity;
    const query = { from: pages.at(-1)?.end, limit: READ_LINES_MAX, total: true };
    // Reading the lines reports the same errors.
    const later = await readLog(this.source, query).catch(() => undefined);
    const current = this.contents.peek();
    if (current?.opening !== opening) return;
    this.#countAfter = performance.now() + COUNT_RETRY_MS;
    if (typeof later?.total !== 'number' || later.more) return;
    const counted = later.total - later.items.length - lineCount(pages) - offset + 1;
    this.contents.value = { ...current, firstNumber: current.firstNumber ?? counted };
  }

  /** A fold whose other end arrives must not close under the eyes of the reader. */
  #keepShownLines(pages: Page[]): void {
    if (this.follows.peek()) return;
    const shown = new Set(this.entries.peek().map(({ line }) => line));
    // Backwards, so that an inner fold opens the one around it.
    for (const { line, within } of entriesOf(linesOf(pages)).reverse()) {
      if (!within || !shown.has(line)) continue;
      this.#choices.set(within.header, true);
      shown.add(within.header);
    }
  }

  #isTooLong(pages: Page[]): boolean {
    return lineCount(pages) > HELD_LINES_MAX || this.#entriesOf(pages).length > SHOWN_LINES_MAX;
  }

  /** A search shows its hits as they were written, and no fold hides one. */
  #entriesOf(pages: Page[]): Entry[] {
    const lines = linesOf(pages);
    if (this.search) return lines.map((line, index) => ({ ...read(line), text: line.text, line, index }));
    return shownEntries(lines, this.#choices, 'task' in this.source || Boolean(this.source.isOneTask));
  }

  async #read(query: Query) {
    const page = await readLog(this.source, { ...query, q: this.search });
    const items = page.items.filter(({ attempt }) => attempt === 0 || attempt >= this.firstAttempt);
    const isEarlier = items.length === 0 && page.items.length > 0;
    const [skipped, isFirst] = [page.items.length - items.length, !page.previous];
    return { ...page, items, skipped, isFirst, isEarlier, previous: isEarlier ? undefined : page.previous };
  }
}

type Query = Options<'get', '/tasks/{id}/logs'>['query'];

export function readLog(source: LogSource, query: Query): Promise<Api<'LogPage'>> {
  return 'task' in source
    ? api.get('/tasks/{id}/logs', { path: { id: source.task }, query })
    : api.get('/runs/{id}/logs', { path: { id: source.run }, query: { ...query, step: source.step } });
}

function pageOf(page: Api<'LogPage'>, start: string | null | undefined, end: string): Page {
  return { lines: page.items, start: start ?? undefined, end, missing: page.missing ?? [] };
}

function linesOf(pages: Page[]): Line[] {
  return pages.flatMap((page) => page.lines);
}

function lineCount(pages: Page[]): number {
  return pages.reduce((sum, page) => sum + page.lines.length, 0);
}

/** The value of the parameter `line`. It names its log, because the selection of another step keeps the parameter. */
export function lineParam(source: LogSource, number: number | ''): string {
  const log =
    'task' in source ? source.task.slice(-8) : [source.run.slice(-8), source.step].filter(Boolean).join('.');
  return `${log}-${number}`;
}
