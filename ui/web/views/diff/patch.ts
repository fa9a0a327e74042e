// Splits a patch of git into its files. The list comes from the patch itself, so it cannot omit a file.

import { visible } from '../../format/text';

export interface PatchedFile {
  path: string;
  /** Changes that the lines do not show, such as `new` or `executable`. */
  notes: string[];
  /** The hunks. A binary file has none. */
  lines: string[];
  additions: number;
  deletions: number;
}

export const BINARY = 'binary, not shown';
const FILE_START = 'diff --git ';
const NOTES: [RegExp, string][] = [
  [/^new file /, 'new'],
  [/^deleted file /, 'deleted'],
  [/^new (file )?mode 100755/, 'executable'],
  [/^old mode 100755/, 'no longer executable'],
  [/^(new|deleted|index) .* 120000$/, 'symbolic link'],
  [/^(new|deleted|index) .* 160000$/, 'submodule'],
  [/^(GIT binary patch|Binary files )/, BINARY],
];

export function filesOf(patch: string[]): PatchedFile[] {
  const files: PatchedFile[] = [];
  for (const line of patch) {
    const file = files.at(-1);
    if (line.startsWith(FILE_START)) {
      files.push({ path: visible(pathOf(line)), notes: [], lines: [], additions: 0, deletions: 0 });
    } else if (!file) {
      throw new Error('the artifact of this change is no patch of git, so the change cannot be shown');
    } else if (file.lines.length > 0 || line.startsWith('@@ ')) {
      file.lines.push(visible(line.replace(/\r$/, '␍')));
      if (line.startsWith('+')) file.additions++;
      if (line.startsWith('-')) file.deletions++;
    } else if (line.startsWith('rename from ')) {
      file.notes.push(`renamed from ${visible(unquoted(line.slice(12)))}`);
    } else if (line.startsWith('rename to ')) {
      file.path = visible(unquoted(line.slice(10)));
    } else {
      file.notes.push(...NOTES.flatMap(([pattern, note]) => (pattern.test(line) ? note : [])));
    }
  }
  return files;
}

/** The line names the path twice, unless the file was renamed. */
function pathOf(line: string): string {
  const names = line.slice(FILE_START.length);
  const [, quote = '', path = names] = /^("?)a\/(.*)\1 \1b\/\2\1$/.exec(names) ?? [];
  return unquoted(quote + path + quote);
}

/** Git quotes an unusual path, and writes its bytes beyond ASCII in octal. */
function unquoted(name: string): string {
  if (!name.startsWith('"')) return name;
  return name.slice(1, -1).replace(/\\([\\"])|(?:\\[0-7]{3})+/g, (octals, plain?: string) => {
    const bytes = Uint8Array.from(octals.split('\\').slice(1), (octal) => Number.parseInt(octal, 8));
    return plain ?? new TextDecoder().decode(bytes);
  });
}
