// The terms that this page has seen. The cluster keeps no history of its elections.

import { useRef } from 'preact/hooks';
import { Card } from '../../kit/Layout';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import type { Survey } from './survey';

const TERMS_MAX = 10;

interface Term {
  number: number;
  leader?: string | null;
  firstSeenAt: number;
}

const COLUMNS: Column<Term>[] = [
  { title: 'Term', cell: (term) => term.number },
  { title: 'Leader', cell: (term) => term.leader ?? <span class="muted">None seen</span> },
  { title: 'First seen', cell: (term) => <Time at={term.firstSeenAt} /> },
];

/** The latest terms of all surveys so far, newest first. */
export function useTerms(seen: Survey | undefined): Term[] {
  const terms = useRef<Term[]>([]);
  if (seen) {
    const { term: number, leader } = seen.cluster;
    const known = terms.current.find((term) => term.number === number);
    if (known) known.leader ??= leader;
    else terms.current.push({ number, leader, firstSeenAt: seen.at });
    terms.current = terms.current.sort((left, right) => right.number - left.number).slice(0, TERMS_MAX);
  }
  return terms.current;
}

export function Terms({ terms }: { terms: Term[] }) {
  return (
    <Card title="Terms since this view was opened" flush>
      <Table label="Terms" columns={COLUMNS} rows={terms} rowKey={(term) => term.number} />
    </Card>
  );
}
