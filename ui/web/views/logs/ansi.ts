// Turns a line for a terminal into pieces of text with classes.

// biome-ignore lint/suspicious/noControlCharactersInRegex: escape sequences begin with a control character
const ESCAPE = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[ -/]*[0-~]?)/g;

/** The eight basic colours, as tones that can be read in both themes. Black and white stay plain. */
const TONES = ['', 'tone-fail', 'tone-ok', 'tone-warn', 'tone-run', 'tone-wait', 'tone-run', ''];

export interface Piece {
  text: string;
  class: string;
}

/** Keeps basic colours and bold type, and removes all other escape sequences. */
export function pieces(line: string): Piece[] {
  // A progress bar draws over itself after a carriage return.
  const text = (line.split('\r').findLast((part) => part.replace(ESCAPE, '')) ?? '').replaceAll('\n', '↵');
  const found: Piece[] = [];
  const style = { tone: '', weight: '' };
  let start = 0;
  const addUpTo = (end: number) => {
    if (end > start)
      found.push({ text: text.slice(start, end), class: `${style.tone} ${style.weight}`.trim() });
  };
  for (const match of text.matchAll(ESCAPE)) {
    addUpTo(match.index);
    start = match.index + match[0].length;
    if (match[2] === 'm') applyCodes(style, (match[1] ?? '').split(';').map(Number));
  }
  addUpTo(text.length);
  return found;
}

/** The last state of a line, without its colours. */
export function plain(line: string): string {
  return pieces(line)
    .map(({ text }) => text)
    .join('');
}

/** Removes only the codes of colours and type. Other sequences may hide text, so a reviewer has to see them. */
export function withoutColours(text: string): string {
  return text.replace(ESCAPE, (sequence, _, command) => (command === 'm' ? '' : sequence));
}

function applyCodes(style: { tone: string; weight: string }, codes: number[]): void {
  for (let index = 0; index < codes.length; index++) {
    const code = codes[index] ?? 0;
    if (code === 0 || code === 22) style.weight = '';
    if (code === 1) style.weight = 'logs-bold';
    if (code === 0 || /^[39]\d$/.test(`${code}`)) style.tone = TONES[code % 10] ?? '';
    // The numbers of an extended colour are not codes.
    if (code === 38 || code === 48) index += codes[index + 1] === 5 ? 2 : 4;
  }
}
