// Compares texts for which the API has no diff, such as the values in two snapshots.

const CONTEXT_LINES = 3;
/** Beyond this many pairs of lines, everything between the first and the last change counts as changed. */
const PAIRS_MAX = 1_000_000;

/** One hunk from the first changed line to the last. Equal texts give `''`. */
export function unifiedDiff(beforeText: string, afterText: string): string {
  if (beforeText === afterText) return '';
  const [before, after] = [linesOf(beforeText), linesOf(afterText)];
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const [start, end] = [Math.max(0, head - CONTEXT_LINES), before.length - tail];
  return [
    `@@ -${start + 1} +${start + 1} @@`,
    ...signed(' ', before.slice(start, head)),
    ...align(before.slice(head, end), after.slice(head, after.length - tail)),
    ...signed(' ', before.slice(end, end + CONTEXT_LINES)),
  ].join('\n');
}

function linesOf(text: string): string[] {
  return text === '' ? [] : text.split('\n');
}

function signed(sign: string, lines: string[]): string[] {
  return lines.map((line) => sign + line);
}

/** Keeps the longest common subsequence of lines, and marks the others as removed or added. */
function align(before: string[], after: string[]): string[] {
  const lines: string[] = [];
  let [left, right] = [0, 0];
  if (before.length * after.length <= PAIRS_MAX) {
    const common = commonLengths(before, after);
    while (left < before.length && right < after.length) {
      if (before[left] === after[right]) {
        lines.push(` ${before[left++]}`);
        right++;
      } else if (common(left + 1, right) >= common(left, right + 1)) lines.push(`-${before[left++]}`);
      else lines.push(`+${after[right++]}`);
    }
  }
  return [...lines, ...signed('-', before.slice(left)), ...signed('+', after.slice(right))];
}

/** The length of the longest common subsequence from each pair of positions on. */
function commonLengths(before: string[], after: string[]): (left: number, right: number) => number {
  const width = after.length + 1;
  const lengths = new Uint16Array(before.length * width);
  const common = (left: number, right: number) => lengths[left * width + right] ?? 0;
  for (let left = before.length - 1; left >= 0; left--) {
    for (let right = after.length - 1; right >= 0; right--) {
      lengths[left * width + right] =
        before[left] === after[right]
          ? common(left + 1, right + 1) + 1
          : Math.max(common(left + 1, right), common(left, right + 1));
    }
  }
  return common;
}
