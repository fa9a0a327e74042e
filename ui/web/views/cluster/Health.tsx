import type { Api } from '../../api/types';
import { bytes, count, duration, words } from '../../format/text';
import { Card } from '../../kit/Layout';
import { Prose } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';

const COLUMNS: Column<Api<'HealthCheck'>>[] = [
  { title: 'Check', cell: ({ name }) => words(name) },
  { title: 'Status', cell: ({ status }) => <Status status={status === 'ok' ? 'healthy' : status} /> },
  { title: 'Measured', class: 'number wide-only', cell: ({ measured, unit }) => amount(measured, unit) },
  { title: 'Limit', class: 'number wide-only', cell: ({ limit, unit }) => amount(limit, unit) },
  { title: 'Result', class: 'wrap', cell: ({ message }) => <Prose text={message} /> },
];

export function Health({ health, node }: { health: Api<'HealthStatus'>; node: string }) {
  const checked = health.checkedAt && (
    <span class="muted">
      Checked <Time at={health.checkedAt} />
    </span>
  );
  return (
    <Card title={`Health checks of ${node}`} actions={checked} flush>
      <Table
        label="Health checks"
        columns={COLUMNS}
        rows={health.checks}
        rowKey={({ name }) => name}
        empty="The node has run no checks yet."
      />
    </Card>
  );
}

function amount(number: number | null | undefined, unit: string): string {
  if (number == null) return '–';
  if (unit === 'bytes') return bytes(number);
  return unit === 'ms' ? duration(number) : `${count(number)} ${unit === 'us' ? 'µs' : unit}`;
}
