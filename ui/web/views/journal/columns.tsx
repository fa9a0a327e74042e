import { linkHere } from '../../app/location';
import { visible, words } from '../../format/text';
import { Status } from '../../kit/Status';
import { Elapsed, Time } from '../../kit/Time';
import type { Column } from '../../kit/VirtualTable';
import { RunLink } from '../run/RunLink';
import { partsOf, type Row } from './rows';

const RESULT_CHARACTERS_MAX = 200;
const KINDS = new Map([
  ['sleep', 'Timer'],
  ['ask', 'Question'],
]);

export const COLUMNS: Column<Row>[] = [
  { title: 'Step', class: 'journal-key', cell: (row) => <Key {...row} /> },
  { title: 'Status', class: 'journal-status', cell: (row) => <RowStatus {...row} /> },
  { title: 'Kind', class: 'journal-kind muted', cell: ({ entry }) => kindOf(entry.kind) },
  {
    title: 'Time',
    class: 'journal-time muted',
    cell: ({ begin, entry }) => <Time at={(begin ?? entry).at} />,
  },
  { title: 'Duration', class: 'journal-duration number', cell: durationOf },
  { title: 'Result', class: 'journal-result clip', cell: (row) => <Result {...row} /> },
];

function Key({ number, entry }: Row) {
  const { branch, step } = partsOf(entry.key);
  return (
    <a class="mono" href={linkHere({ entry: number })} title={branch + step}>
      {branch && <span class="clip muted">{branch}</span>}
      <span class="clip">{step}</span>
    </a>
  );
}

export function RowStatus({ status }: Row) {
  return status === 'unknown' ? <Status status="warning" label="Unknown" /> : <Status status={status} />;
}

export function kindOf(kind: string): string {
  return KINDS.get(kind) ?? words(kind);
}

/** The journal does not say when a dropped wait has ended, or when a step without effects began. */
export function durationOf({ begin, entry, status }: Row) {
  if (!begin || status === 'dropped' || status === 'unknown') return undefined;
  return <Elapsed from={begin.at} to={begin === entry ? undefined : entry.at} />;
}

function Result(row: Row) {
  const { number, entry, begin, status } = row;
  const isWaiting = status === 'waiting';
  return (
    <>
      {entry.earlier && <span class="label">Earlier run</span>}{' '}
      {begin?.runId && <RunLink id={begin.runId}>Child run</RunLink>}{' '}
      {isWaiting && entry.approvalId && <a href={linkHere({ entry: number })}>Show the question</a>}{' '}
      {isWaiting && entry.until && (
        <span class="muted">
          {entry.kind === 'sleep' ? 'ends' : 'times out'} <Time at={entry.until} />
        </span>
      )}
      <Outcome {...row} />
    </>
  );
}

function Outcome({ entry: { kind, error, value } }: Row) {
  if (value === undefined && !error) return null;
  if (kind === 'race' && !error) return <>Branch {JSON.stringify(value)} won</>;
  const text = error ? `${error.code}: ${error.message}` : value === null ? '' : JSON.stringify(value);
  return <span class="mono">{visible(text.slice(0, RESULT_CHARACTERS_MAX))}</span>;
}
