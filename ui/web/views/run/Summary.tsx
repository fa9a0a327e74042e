// The summaries that scripts write in Markdown.

import { useMemo } from 'preact/hooks';
import { isObject } from '../../api/json';
import { counted } from '../../format/text';
import { Card } from '../../kit/Layout';
import { Markdown } from '../../kit/Markdown';
import type { Row } from './rows';

const SUMMARIES_MAX = 20;

/** The summaries of all rows but the selected one, whose panel shows its own. */
export function Summaries({ rows, selected }: { rows: Row[]; selected: string }) {
  const found = rows.filter((row) => row.path !== selected && summaryOf(row));
  const titleOf = ({ path }: Row) =>
    rows
      .filter(
        (row) => row.path === path || path.startsWith(`${row.path}.`) || path.startsWith(`${row.path}[`),
      )
      .map(({ title }) => title)
      .join(' › ');
  return (
    <>
      {found.slice(0, SUMMARIES_MAX).map((row) => (
        <Card key={row.path} title={`Summary of ${titleOf(row)}`}>
          <Summary row={row} />
        </Card>
      ))}
      {found.length > SUMMARIES_MAX && (
        <p class="muted">
          Select a step to see its summary: {counted(found.length - SUMMARIES_MAX, 'more step')} wrote one.
        </p>
      )}
    </>
  );
}

export function Summary({ row }: { row: Pick<Row, 'step' | 'item'> }) {
  const text = summaryOf(row);
  const content = useMemo(() => text && <Markdown text={text} />, [text]);
  if (!content) return null;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the box scrolls, also with the keyboard
    <div class="run-summary scrollable" data-testid="summary" tabIndex={0}>
      {content}
    </div>
  );
}

/** Any action can have an output named `summary`. Only that of a script, which has an exit code, is Markdown. */
function summaryOf({ step, item }: Pick<Row, 'step' | 'item'>): string | undefined {
  const output = step?.output ?? item?.output;
  if (!isObject(output) || !('exitCode' in output) || typeof output.summary !== 'string') return undefined;
  return output.summary.trim() ? output.summary : undefined;
}
