import { duration } from '../../format/text';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Elapsed } from '../../kit/Time';
import { withoutCommands } from '../logs/folds';
import { type Attempt, attemptsOf } from '../tasks/attempts';
import type { Step } from './steps';

export function Attempts({ step }: { step: Step }) {
  const attempts = attemptsOf(step);
  if (attempts.length === 0) return null;
  const backOff = ({ number, startedAt }: Attempt) => {
    const ended = attempts.find((attempt) => attempt.number === number - 1)?.endedAt;
    return ended ? duration(Date.parse(startedAt) - Date.parse(ended)) : '–';
  };
  const columns: Column<Attempt>[] = [
    { title: 'Attempt', cell: ({ number }) => number },
    { title: 'Status', cell: ({ status }) => <Status status={status} /> },
    { title: 'Back-off', class: 'number', cell: backOff },
    { title: 'Run time', class: 'number', cell: (row) => <Elapsed from={row.startedAt} to={row.endedAt} /> },
    { title: 'Worker', cell: ({ worker }) => worker },
    {
      title: 'Error',
      class: 'rest',
      cell: ({ error }) => <span title={error?.message}>{withoutCommands(error?.message ?? '')}</span>,
    },
  ];
  return <Table label="Attempts" columns={columns} rows={attempts} rowKey={({ number }) => number} />;
}
