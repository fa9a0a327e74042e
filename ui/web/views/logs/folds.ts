// Reads the commands in a log, such as `::group::` and `::error::`, and leaves out the lines of closed folds.

import type { Api } from '../../api/types';
import { plain } from './ansi';

type Line = Api<'LogLine'>;

const COMMAND =
  /^\s*(?:::(group|endgroup|error|warning)(?: (.*?))?::|##\[(group|endgroup|error|warning)\])(.*)/s;
/** A longer script would push its output out of sight. */
const OPEN_SCRIPT_LINES_MAX = 10;

export interface Fold {
  header: Line;
  parent?: Fold;
  /** Whether this is the script that a worker logs before it runs it. */
  isScript: boolean;
  /** The number of lines directly inside. */
  size: number;
  hasEnded: boolean;
  hasError: boolean;
  isOpen: boolean;
}

export interface Entry extends Reading {
  line: Line;
  /** The index among all given lines. */
  index: number;
  /** The fold that this line begins. */
  begins?: Fold;
  /** The innermost fold around this line. */
  within?: Fold;
}

interface Reading {
  command?: string;
  /** The text to show, with its colours. */
  text: string;
}

/** The lines in memory are read again whenever a page arrives. */
const readings = new WeakMap<Line, Reading>();

export function read(line: Line): Reading {
  const reading = readings.get(line) ?? parse(line.text);
  readings.set(line, reading);
  return reading;
}

/** The error of a script quotes its last lines. Folds mean nothing there, and errors read as in the log. */
export function withoutCommands(message: string): string {
  return message
    .replace(/(?<=^|: )(?:::(?:end)?group::|##\[(?:end)?group\]).*\n?/gm, '')
    .replace(/(?<=^|: )[ \t]*(?:::|##\[)(?:error|warning).*/gm, (line) => parse(line).text);
}

function parse(text: string): Reading {
  const [, name, properties = '', oldName, message = ''] = COMMAND.exec(plain(text)) ?? [];
  const command = name ?? oldName;
  if (!command) return { text };
  if (command.endsWith('group')) return { command, text: message.trim() || 'Group' };
  const property = (name: string) => new RegExp(`(?:^|,) ?${name}=([^,]*)`).exec(properties)?.[1];
  const place = property('file') && [property('file'), property('line')].filter(Boolean).join(':');
  const parts = [command === 'error' ? 'Error' : 'Warning', place, property('title'), message];
  const joined = parts.filter(Boolean).join(': ').replaceAll('%0D', '');
  return { command, text: joined.replace(/%(0A|25|2C|3A)/g, (code) => decodeURIComponent(code)) };
}

/**
 * The lines to show. A fold is closed if it has ended and holds no error. `choices` overrules this, by the
 * first line of the fold. Each attempt of a task has its own folds, because the lines of tasks are interleaved.
 */
export function shownEntries(lines: Line[], choices: WeakMap<Line, boolean>, opensScripts: boolean): Entry[] {
  return entriesOf(lines).filter(({ begins, within }) => {
    const isShown = within?.isOpen ?? true;
    if (begins) {
      const isShortScript = opensScripts && begins.isScript && begins.size <= OPEN_SCRIPT_LINES_MAX;
      const isWanted = choices.get(begins.header) ?? (!begins.hasEnded || begins.hasError || isShortScript);
      begins.isOpen = isShown && isWanted;
    }
    return isShown;
  });
}

/** All lines but the ends of folds. */
export function entriesOf(lines: Line[]): Entry[] {
  const entries: Entry[] = [];
  const innermost = new Map<string, Fold | undefined>();
  for (const [index, line] of lines.entries()) {
    const writer = writerOf(line);
    const within = innermost.get(writer);
    const isSource = within?.isScript && line.text !== '::endgroup::';
    const reading: Reading = isSource ? { text: line.text } : read(line);
    if (reading.command === 'endgroup') {
      if (within) within.hasEnded = true;
      innermost.set(writer, within?.parent);
      continue;
    }
    const entry: Entry = { ...reading, line, index, within };
    entries.push(entry);
    if (within) within.size++;
    if (reading.command === 'group') {
      const isScript = line.stream === 'system' && reading.text === 'Script';
      const state = { size: 0, hasEnded: false, hasError: false, isOpen: false };
      entry.begins = { header: line, parent: within, isScript, ...state };
      innermost.set(writer, entry.begins);
    }
    if (reading.command === 'error') {
      for (let fold = within; fold && !fold.hasError; fold = fold.parent) fold.hasError = true;
    }
  }
  return entries;
}

/** The index of the last end of a fold that begins before the given lines, or -1. */
export function lastCutFoldEnd(lines: Line[]): number {
  const depths = new Map<string, number>();
  let found = -1;
  for (const [index, line] of lines.entries()) {
    const [{ command }, depth] = [read(line), depths.get(writerOf(line)) ?? 0];
    if (command === 'group') depths.set(writerOf(line), depth + 1);
    else if (command === 'endgroup' && depth > 0) depths.set(writerOf(line), depth - 1);
    else if (command === 'endgroup') found = index;
  }
  return found;
}

function writerOf({ taskId, attempt }: Line): string {
  return `${taskId} ${attempt}`;
}
