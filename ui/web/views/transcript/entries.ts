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
  runId: string;
}

/** Each round or item of a block is a run of its own, and they are numbered in the order of `all`. */
export function headingOf({ name, step, runId }: TranscriptFile, all: TranscriptFile[]): string {
  const runs = [...new Set(all.filter((other) => other.step === step).map((other) => other.runId))];
  const place = runs.length > 1 ? ` (${runs.indexOf(runId) + 1} of ${runs.length})` : '';
  return `${step}${place}, attempt ${attemptOf(name)}`;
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
