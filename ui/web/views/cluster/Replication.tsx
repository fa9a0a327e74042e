import { count, counted } from '../../format/text';
import { Card } from '../../kit/Layout';
import { Meter } from '../../kit/Meter';
import type { Node } from './agreement';

/** The bars show only the end of the log. Against its whole length, no lag would be visible. */
const WINDOW_MIN = 100;

export function Replication({ nodes, leader }: { nodes: Node[]; leader?: string | null }) {
  const longest = Math.max(0, ...nodes.map((node) => node.lastLog ?? 0));
  const lagOf = (node: Node) =>
    node.lag ?? (node.applied == null ? undefined : Math.max(0, longest - node.applied));
  const window = Math.max(WINDOW_MIN, ...nodes.map((node) => lagOf(node) ?? 0));
  return (
    <Card title={leader ? `Replication from ${leader}` : 'Replication'}>
      {nodes.map((node) => {
        const lag = lagOf(node);
        return (
          <div key={node.id} class="cluster-progress">
            <span>{node.id}</span>
            <Meter share={1 - (lag ?? window) / window} />
            <span class="number">{describe(lag, Boolean(leader))}</span>
          </div>
        );
      })}
      <p class="hint">
        A full bar means that the node has applied the last {count(window)} entries of the{' '}
        {leader ? 'leader’s' : 'longest'} log.
      </p>
    </Card>
  );
}

function describe(lag: number | undefined, hasLeader: boolean): string {
  if (lag === undefined) return 'Unknown';
  if (lag > 0) return `${counted(lag, 'entry', 'entries')} behind`;
  // Without a leader, a node that is down may have more entries.
  return hasLeader ? 'Up to date' : 'Longest known log';
}
