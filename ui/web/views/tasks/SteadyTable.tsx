import { useRef, useState } from 'preact/hooks';
import { writeCount } from '../../api/client';
import { Table } from '../../kit/Table';

/** How long rows keep their places after the pointer has stopped. */
const HOLD_MS = 3000;

/** A table of live data whose rows do not move while the pointer aims at one. Their cells still change. */
export function SteadyTable<T>(props: Parameters<typeof Table<T>>[0]) {
  const { rows, rowKey } = props;
  const [isAiming, setAiming] = useState(false);
  const timer = useRef<number | undefined>(undefined);
  const placed = useRef({ rows, writes: writeCount.peek() });
  // The user expects the change that follows their own action.
  const followsWrite = placed.current.rows !== rows && placed.current.writes !== writeCount.peek();
  if (!isAiming || followsWrite) placed.current = { rows, writes: writeCount.peek() };
  const latest = new Map(rows.map((row) => [rowKey(row), row]));
  const aim = () => {
    setAiming(true);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setAiming(false), HOLD_MS);
  };
  return (
    <div onPointerMove={aim} onPointerLeave={() => setAiming(false)}>
      <Table {...props} rows={placed.current.rows.map((row) => latest.get(rowKey(row)) ?? row)} />
    </div>
  );
}
