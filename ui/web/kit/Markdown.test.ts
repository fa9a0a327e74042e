import { expect, test } from 'vitest';
import { Markdown } from './Markdown';

/** Writes elements as `name(children)`, and links as `a[address](children)`. */
function outline(node: unknown): string {
  if (Array.isArray(node)) return node.map(outline).join('');
  if (typeof node !== 'object' || node === null) return String(node ?? '');
  const { type, props } = node as { type: unknown; props: Record<string, unknown> };
  if (typeof type === 'function') return outline(type(props));
  return `${type}${props.href ? `[${props.href}]` : ''}(${outline(props.children)})`;
}

const shown = (text: string) => outline(Markdown({ text })).slice('div('.length, -1);

test.each([
  ['\uFEFF# Tests\r\n\r\nall\r\npassed\r\n***', 'h3(Tests)p(all\npassed)hr()'],
  ['**a** *b* __c__ _d_ ~~e~~ ***f***', 'p(strong(a) em(b) strong(c) em(d) del(e) strong(em(f)))'],
  ['**a *b* c** `*d*` ``e`f`` \\*g\\*', 'p(strong(a em(b) c) code(*d*) code(e`f) *g*)'],
  ['test_a_b 2 * 3 * 4 #5', 'p(test_a_b 2 * 3 * 4 #5)'],
  ['```sh\n# a\n\n*b*\n```\nc\n~~~\nopen', 'pre(# a\n\n*b*)p(c)pre(open)'],
  ['- a\n  - b\n- [x] c\n1. d\n\ne', 'ul(li(p(a)ul(li(p(b))))li(p(☑ c)))ol(li(p(d)))p(e)'],
  ['> a\n> > b', 'blockquote(p(a)blockquote(p(b)))'],
  [
    'a\n| b | c |\n|---|--:|\n| `d` | e\\|f | g |',
    'p(a)table(thead(tr(th(b)th(c)))tbody(tr(td(code(d))td(e|f))))',
  ],
  ['a | b\n---', 'p(a | b)hr()'],
  ['[*a*](https://a.test/(b) "c")', 'p(a[https://a.test/(b)](em(a)))'],
  [
    '<http://a.test> http://a.test/_b_.',
    'p(a[http://a.test/](http://a.test) a[http://a.test/_b_](http://a.test/_b_).)',
  ],
  ['![plot](https://a.test/p.png)', 'p(a[https://a.test/p.png](plot))'],
  ['[![ci](https://a.test/p.png)](https://b.test)', 'p(a[https://b.test/](ci))'],
])('%j is shown as %j', (text, expected) => {
  expect(shown(text)).toBe(expected);
});

test.each([
  '<script>alert(1)</script><img src=x onerror=alert(2)> &lt;',
  '[a](javascript:alert(1)) [b](JaVaScRiPt:alert(1)) <javascript:alert(1)>',
  '![a](data:image/png;base64,AAAA) [b](/api/v1/runs) [c](//a.test) [d](https://bank.test@a.test)',
])('%j stays text', (text) => {
  expect(shown(text)).toBe(`p(${text})`);
});

test.each(['>', '- ', '*a ', '_a ', '[', '[a](', '`a``', '|-', ' ', '~', '\n'])(
  'a text full of %j is shown without exhausting time or the stack',
  (mark) => {
    for (const text of [mark.repeat(60_000), `${mark.repeat(2400)}\n\n`.repeat(10)]) {
      expect(shown(`${text}x\n\n~~~\nthe end`)).toContain('the end');
    }
  },
  20_000,
);
