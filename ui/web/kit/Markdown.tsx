// Markdown that users wrote. It becomes elements directly, so HTML in it stays text. Images become links.

import type { ComponentChildren } from 'preact';
import { splitAtLinks, webAddress } from '../format/links';
import { WebLink } from './WebLink';

/** Deeper lists, quotes and emphasis stay text. */
const DEPTH_MAX = 8;
const COLUMNS_MAX = 50;
/** A longer paragraph or cell stays text, because unclosed marks are slow to match. */
const INLINE_LENGTH_MAX = 10_000;

const FENCE = /^ {0,3}(`{3,}|~{3,})[^`]*$/;
const HEADING = /^ {0,3}(#{1,6}) +(\S.*)/;
const RULE = /^ {0,3}([-*_])(?: *\1){2,} *$/;
const QUOTE = /^ {0,3}> ?/;
const ITEM = /^ {0,3}(?:[-*+]|(\d{1,9})[.)]) +/;
const INLINE = new RegExp(
  [
    /\\(?<escaped>[!-/:-@[-`{-~])/,
    /(?<!`)(?<ticks>`{1,3})(?!`)(?<code>.+?)(?<!`)\k<ticks>(?!`)/,
    /!?\[(?<label>(?:[^[\]]|\[[^[\]]*\])*)\]\((?<target>(?:[^\s()]|\([^\s()]*\))+)(?: "[^"]*")?\)/,
    /<(?<address>https?:[^\s<>]+)>/,
    /(?<bare>\bhttps?:\/\/[^\s<>`]+)/,
    /(?<stars>\*{1,3}|~~)(?<starred>[^\s*](?:.{0,500}?[^\s*\\])??)\k<stars>(?!\*)/,
    /\b(?<lines>_{1,3})(?<underlined>[^\s_](?:.{0,500}?[^\s_\\])??)\k<lines>\b/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gs',
);

export function Markdown({ text }: { text: string }) {
  const lines = text
    .replace(/^\uFEFF/, '')
    .split(/\r\n?|\n/)
    .map((line) => line.replace(/^\t+/, (tabs) => '    '.repeat(tabs.length)));
  return <div class="markdown stack">{blocks(lines, 0)}</div>;
}

function blocks(lines: string[], depth: number): ComponentChildren[] {
  if (depth > DEPTH_MAX) return [lines.join('\n')];
  const found: ComponentChildren[] = [];
  let next = 0;
  const takeWhile = (accepts: (line: string) => unknown) => {
    const start = next;
    while (next < lines.length && accepts(lines[next] as string)) next++;
    return lines.slice(start, next);
  };
  const startsBlock = (line: string) => [FENCE, HEADING, RULE, QUOTE, ITEM].some((kind) => kind.test(line));
  const isText = (line: string) => line.trim() && !startsBlock(line);
  while (next < lines.length) {
    const line = lines[next++] as string;
    if (!line.trim()) continue;
    const [fence, heading, item] = [FENCE.exec(line)?.[1], HEADING.exec(line), ITEM.exec(line)];
    if (fence) {
      found.push(<pre>{takeWhile((line) => !line.trimStart().startsWith(fence)).join('\n')}</pre>);
      next++;
    } else if (heading) {
      // One level keeps the outline of the page intact.
      found.push(<h3 data-level={heading[1]?.length}>{inline(heading[2] ?? '')}</h3>);
    } else if (RULE.test(line)) {
      found.push(<hr />);
    } else if (QUOTE.test(line)) {
      const quoted = [line, ...takeWhile((line) => QUOTE.test(line))].map((line) => line.replace(QUOTE, ''));
      found.push(<blockquote>{blocks(quoted, depth + 1)}</blockquote>);
    } else if (item) {
      const isSibling = (line: string) => ITEM.test(line) && !ITEM.exec(line)?.[1] === !item[1];
      const rest = takeWhile((line) => !line.trim() || line.startsWith('  ') || isSibling(line));
      found.push(list([line, ...rest], item[1], depth));
    } else if (startsTable(line, lines[next])) {
      found.push(table([line, ...takeWhile(isText)]));
    } else {
      const rest = takeWhile((line) => isText(line) && !startsTable(line, lines[next + 1]));
      found.push(<p>{inline([line, ...rest].join('\n'))}</p>);
    }
  }
  return found;
}

function list(lines: string[], firstNumber: string | undefined, depth: number) {
  const items: string[][] = [];
  let width = Infinity;
  for (const line of lines) {
    const [marker, indent] = [ITEM.exec(line)?.[0], line.search(/[^ ]|$/)];
    if (marker && indent < width) {
      width = indent + 2;
      items.push([
        line.slice(marker.length).replace(/^\[([ x])\] /i, (_, mark) => (mark === ' ' ? '☐ ' : '☑ ')),
      ]);
    } else items.at(-1)?.push(line.slice(Math.min(indent, width)));
  }
  const children = items.map((item, index) => <li key={index}>{blocks(item, depth + 1)}</li>);
  return firstNumber ? <ol start={Number(firstNumber)}>{children}</ol> : <ul>{children}</ul>;
}

function startsTable(line: string, below = ''): boolean {
  if (!line.includes('|') || !below.includes('-')) return false;
  const rules = cellsOf(below);
  const fits = rules.length === cellsOf(line).length && rules.length <= COLUMNS_MAX;
  return fits && rules.every((rule) => /^:?-+:?$/.test(rule));
}

function table(lines: string[]) {
  const [head = [], rules = [], ...body] = lines.map(cellsOf);
  const aligns = rules.map((rule) =>
    rule.endsWith(':') ? (rule.startsWith(':') ? 'center' : 'right') : 'left',
  );
  const row = (cells: string[], Cell: 'th' | 'td') => (
    <tr>
      {cells.slice(0, head.length).map((cell, index) => (
        <Cell key={index} style={{ textAlign: aligns[index] }}>
          {inline(cell)}
        </Cell>
      ))}
    </tr>
  );
  return (
    <table>
      <thead>{row(head, 'th')}</thead>
      <tbody>{body.map((cells) => row(cells, 'td'))}</tbody>
    </table>
  );
}

function cellsOf(line: string): string[] {
  const inner = line.trim().replace(/^\||(?<!\\)\|$/g, '');
  return inner.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll('\\|', '|'));
}

function inline(text: string, depth = 0, isInLink = false): ComponentChildren[] {
  if (depth > DEPTH_MAX || text.length > INLINE_LENGTH_MAX) return [text];
  const found: ComponentChildren[] = [];
  let start = 0;
  for (const { 0: whole, index, groups = {} } of text.matchAll(INLINE)) {
    found.push(text.slice(start, index), span(groups, depth + 1, isInLink) ?? whole);
    start = index + whole.length;
  }
  return [...found, text.slice(start)];
}

/** Returns nothing for a link that must stay text. */
function span(groups: Record<string, string>, depth: number, isInLink: boolean): ComponentChildren {
  const { escaped, code, label, target, address, bare, stars, starred, lines, underlined } = groups;
  const link = (href: string | undefined, children: ComponentChildren) =>
    href && !isInLink ? <WebLink href={href}>{children}</WebLink> : children;
  if (escaped) return escaped;
  if (code) return <code>{code}</code>;
  if (bare) return splitAtLinks(bare).map(({ text, href }) => link(href, text));
  if (address) return link(webAddress(address), address);
  if (target) {
    const href = webAddress(target);
    return href && link(href, label?.trim() ? inline(label, depth, true) : target);
  }
  const [mark, children] = [stars ?? lines ?? '', inline(starred ?? underlined ?? '', depth, isInLink)];
  if (mark === '~~') return <del>{children}</del>;
  const inner = mark.length % 2 ? <em>{children}</em> : children;
  return mark.length > 1 ? <strong>{inner}</strong> : inner;
}
