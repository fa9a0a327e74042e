// The terms that this browser has seen. The cluster keeps no history of its elections.

import { remembered } from '../../app/preferences';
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

/** Another cluster may be founded at the same address. */
const history = remembered<{ clusterId?: string; terms: Term[] }>('terms', { terms: [] });

/** The latest terms of all surveys so far, newest first. */
export function termsUntil(seen: Survey | undefined): Term[] {
  if (!seen) return [];
  const { clusterId, term: number, leader } = seen.cluster;
  const earlier = history.peek().clusterId === clusterId ? history.peek().terms : [];
  const known = earlier.find((term) => term.number === number);
  const current = { number, leader: known?.leader ?? leader, firstSeenAt: known?.firstSeenAt ?? seen.at };
  const terms = [current, ...earlier.filter((term) => term !== known)]
    .sort((left, right) => right.number - left.number)
    .slice(0, TERMS_MAX);
  history.value = { clusterId, terms };
  return terms;
}

export function Terms({ terms }: { terms: Term[] }) {
  return (
    <Card title="Terms that this browser has seen" flush>
      <Table label="Terms" columns={COLUMNS} rows={terms} rowKey={(term) => term.number} />
    </Card>
  );
}
