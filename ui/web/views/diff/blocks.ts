// Differences between two texts, as blocks that can stand side by side.

/** Lines that both texts have, or lines of the old text with the lines that replace them. */
interface Block {
  isChange: boolean;
  /** Whether unchanged lines are left out before this block. */
  followsGap: boolean;
  before: Line[];
  after: Line[];
}

export interface Line {
  number: number;
  text: string;
}

export function blocksOf(unifiedDiff: string[]): Block[] {
  const blocks: Block[] = [];
  let next: { before: number; after: number } | undefined;
  let block: Block | undefined;
  for (const line of unifiedDiff) {
    const hunk = /^@@ -(\d+)\S* \+(\d+)/.exec(line);
    if (hunk) [next, block] = [{ before: Number(hunk[1]), after: Number(hunk[2]) }, undefined];
    // The lines before the first hunk name the files.
    if (!next || !/^[-+ ]/.test(line)) continue;
    const [sign, text] = [line[0], line.slice(1)];
    const isChange = sign !== ' ';
    if (block?.isChange !== isChange) {
      block = { isChange, followsGap: !block && next.before > 1, before: [], after: [] };
      blocks.push(block);
    }
    if (sign !== '+') block.before.push({ number: next.before++, text });
    if (sign !== '-') block.after.push({ number: next.after++, text });
  }
  return blocks;
}
