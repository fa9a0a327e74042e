import { useQuery } from '../../api/query';
import { param, setParams } from '../../app/location';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Diff } from '../diff/Diff';

/** Compares two versions of a key, by default the newest with the one before. `numbers` descend. */
export function VersionDiff({ name, numbers }: { name: string; numbers: number[] }) {
  const to = Number(param('to') || numbers[0]);
  const from = Number(param('from') || (numbers.find((number) => number < to) ?? to));
  const options = { path: { key: name }, query: { from, to } };
  const query = useQuery('/state/keys/{key}/diff', options, { everyMs: Infinity });
  const choice = (side: 'from' | 'to', chosen: number) => (
    <select
      aria-label={`Compare ${side}`}
      value={chosen}
      onChange={(event) => setParams({ from, to, [side]: event.currentTarget.value })}
    >
      {[...new Set([...numbers, chosen])].map((number) => (
        <option key={number} value={number}>
          Version {number}
        </option>
      ))}
    </select>
  );
  const choices = (
    <div class="row">
      {choice('from', from)} to {choice('to', to)}
    </div>
  );
  return (
    <Card title="Changes" actions={choices}>
      <Loaded query={query}>
        {({ diff }) => <Diff label={`Changes from version ${from} to version ${to}`} diff={diff} />}
      </Loaded>
    </Card>
  );
}
