import { expect, test } from 'vitest';
import { filesOf } from './patch';

test.each([
  ['a/my b/file b/my b/file', ['old mode 100644', 'new mode 100755'], 'my b/file', ['executable']],
  ['"a/\\303\\244\\"" "b/\\303\\244\\""', ['deleted file mode 100644'], 'ä"', ['deleted']],
  ['a/key b/key', ['new file mode 120000'], 'key', ['new', 'symbolic link']],
  ['a/logo b/logo', ['index 1..2 100644', 'GIT binary patch', 'literal 1'], 'logo', ['binary, not shown']],
  ['a/old b/new', ['rename from old', 'rename to new'], 'new', ['renamed from old']],
  ['a/a "b/\\303\\244"', ['rename from a', 'rename to "\\303\\244"'], 'ä', ['renamed from a']],
])('the header of %s names the file and its change', (names, header, path, notes) => {
  expect(filesOf([`diff --git ${names}`, ...header])).toMatchObject([{ path, notes, lines: [] }]);
});

test('content can neither imitate a header nor hide characters', () => {
  const hunk = ['@@ -1 +1,2 @@', '--- a/x', '+diff --git a/x b/x', '+a\u202eb\rc\r'];
  const files = filesOf(['diff --git a/f b/f', '--- a/f', '+++ b/f', ...hunk]);
  expect(files).toMatchObject([{ path: 'f', additions: 2, deletions: 1 }]);
  expect(files[0].lines.at(-1)).toBe('+a⟨U+202E⟩b⟨U+000D⟩c␍');
});

test('a patch of another format is an error, and not an empty change', () => {
  expect(() => filesOf(['--- a/f', '+++ b/f'])).toThrow('no patch of git');
});
