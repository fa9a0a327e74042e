// Turns the lines of a stored transcript into entries for people.

import { isObject, objectOf, prettyJson } from '../../api/json';
import { counted, dollars, words } from '../../format/text';

export interface Entry {
  type: string;
  at?: string;
  label: string;
  text: string;
  isOfSubagent: boolean;
  /** The result of a tool or of a check. */
  output?: string;
  failure?: string;
}

type Line = Record<string, unknown>;

const MAIN_ARGUMENTS = ['command', 'file_path', 'pattern', 'url'];

/** The attempt in the name of a transcript's artifact. Other artifacts have none. */
export function attemptOf(name: string): string | undefined {
  return /^orc\.transcript\.(\d+)\./.exec(name)?.[1];
}

interface TranscriptFile {
  name: string;
  step: string;
}

/**
 * All rounds of a step have the same path and the same top-level run, and each counts its attempts from 1. If an
 * attempt occurs twice, the transcripts of the step are therefore numbered in the order of `all`.
 */
export function headingOf(file: TranscriptFile, all: TranscriptFile[]): string {
  const own = all.filter(({ step }) => step === file.step);
  const isAmbiguous = new Set(own.map(({ name }) => attemptOf(name))).size < own.length;
  const place = isAmbiguous ? ` (${own.indexOf(file) + 1} of ${own.length})` : '';
  return `${file.step}${place}, attempt ${attemptOf(file.name)}`;
}

/** A result joins its call, because the results of parallel calls arrive in any order. */
export function entriesOf(lines: string[]): Entry[] {
  const entries: Entry[] = [];
  const openCalls = new Map<unknown, Entry>();
  for (const line of lines.map((text) => objectOf(JSON.parse(text)))) {
    const [type, at] = [String(line.type), Date.parse(String(line.at)) ? String(line.at) : undefined];
    const text = String(line.text ?? '');
    const entry = {
      type,
      at,
      label: words(type),
      text,
      isOfSubagent: Boolean(line.parent),
      ...describe(line, text),
    };
    // This call of Claude Code only repeats the question and its answer.
    if (type === 'question' && entries.at(-1)?.label === 'AskUserQuestion') entries.pop();
    const call = type === 'toolResult' && openCalls.get(line.id);
    openCalls.delete(line.id);
    if (call) Object.assign(call, { output: entry.output, failure: entry.failure });
    else entries.push(entry);
    if (type === 'toolCall') openCalls.set(line.id, entry);
  }
  return entries;
}

function describe(line: Line, text: string): Partial<Entry> {
  switch (line.type) {
    case 'text':
      return { label: 'Agent' };
    case 'toolCall':
      return { label: String(line.name), text: argumentsOf(line.input) };
    case 'toolResult':
      return { text: '', output: text, failure: line.isError ? 'Failed' : undefined };
    case 'answer':
      return { label: `${line.approved ? 'Answered' : 'Refused'}${line.by ? ` by ${line.by}` : ''}` };
    case 'check': {
      const failure = line.exitCode === 0 ? undefined : `Exit code ${line.exitCode}`;
      return { text: String(line.command), output: text, failure };
    }
    case 'usage':
      return { text: usageOf(line) };
    default:
      return {};
  }
}

/** One line for each argument. The command or file comes first, without its name. */
function argumentsOf(input: unknown): string {
  const plain = (value: unknown) => (typeof value === 'string' ? value.trimEnd() : prettyJson(value));
  if (!isObject(input)) return plain(input);
  const main = MAIN_ARGUMENTS.find((name) => name in input);
  const others = Object.keys(input).filter((name) => name !== main);
  return [main ? plain(input[main]) : [], others.map((name) => `${name}: ${plain(input[name])}`)]
    .flat()
    .join('\n');
}

function usageOf({ costUsd, turns, inputTokens, outputTokens }: Line): string {
  const counts = Object.entries({ turn: turns, 'input token': inputTokens, 'output token': outputTokens });
  const parts = counts.map(([unit, number]) => typeof number === 'number' && counted(number, unit));
  return [typeof costUsd === 'number' && dollars(costUsd), ...parts].filter(Boolean).join(' · ');
}
