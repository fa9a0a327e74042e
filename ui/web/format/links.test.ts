import { expect, test } from 'vitest';
import { splitAtLinks } from './links';

test.each([
  ['see https://a.test/b?c=1#d.', ['https://a.test/b?c=1#d']],
  ['(http://a.test:8080/x), "HTTPS://b.test"', ['http://a.test:8080/x', 'HTTPS://b.test']],
  ['[https://a.test/Rust_(language)]', ['https://a.test/Rust_(language)']],
  ['<http://[::1]:7420/ui>', ['http://[::1]:7420/ui']],
  ['https://a.test/\u202egpj.exe', ['https://a.test/']],
  ['javascript:alert(1) data:text/html,x file:///a ftp://a.test //a.test xhttp://a.test', []],
  ['https://bank.test@a.test https://user:***@a.test http://... https://', []],
  [`https://a.test/${'a'.repeat(3000)}`, []],
])('the links of case %# are found, and no text is lost', (text, expected) => {
  const parts = splitAtLinks(text);
  expect(parts.filter(({ href }) => href).map((part) => part.text)).toEqual(expected);
  expect(parts.map((part) => part.text).join('')).toBe(text);
});
