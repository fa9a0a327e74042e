// Changes of the leader and the members, each with the reason why it may be unavailable.

import { api } from '../../api/client';
import { count } from '../../format/text';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast } from '../../kit/Toasts';
import { isUp, isVoter, type Node, quorumStatement, spareVoters } from './agreement';
import type { Survey } from './survey';

const NO_LEADER = 'The cluster has no leader';

export async function takeSnapshot(): Promise<void> {
  const { snapshot } = await api.post('/cluster/snapshot');
  toast(`The node has a snapshot up to log entry ${count(snapshot)}`);
}

export function whyNoTransfer(seen: Survey): string | false {
  if (!hasLeader(seen)) return NO_LEADER;
  return successors(seen).length === 0 && 'No other voter is up';
}

/** A follower still names a leader that is down, until its election timeout. */
function hasLeader({ nodes, cluster }: Survey): boolean {
  return nodes.some((node) => node.id === cluster.leader && isUp(node));
}

export function openTransfer(seen: Survey): void {
  const transfer = async (value: (name: string) => string) => {
    const { leader } = await api.post('/cluster/transfer-leadership', {
      body: { to: value('to') || undefined },
    });
    toast(`${leader} is the leader now`);
  };
  openDialog(
    <FormDialog title="Transfer leadership" submit="Transfer" onSubmit={transfer}>
      <Field label="New leader" hint={`${seen.cluster.leader} steps down. Requests pause briefly.`}>
        <select name="to">
          <option value="">The voter with the longest log</option>
          {successors(seen).map(({ id }) => (
            <option key={id}>{id}</option>
          ))}
        </select>
      </Field>
    </FormDialog>,
  );
}

function successors({ nodes, cluster }: Survey): Node[] {
  return nodes.filter((node) => isVoter(node) && isUp(node) && node.id !== cluster.leader);
}

export function whyNoPromotion(node: Node, seen: Survey): string | false {
  if (!hasLeader(seen)) return NO_LEADER;
  return !isUp(node) && `${node.id} is down`;
}

export async function promote({ id }: Node): Promise<void> {
  const { voters } = await api.post('/cluster/nodes/{id}/promote', { path: { id } });
  toast(`The voters are ${voters.join(', ')}`);
}

export function whyNoRemoval(node: Node, seen: Survey): string | false {
  if (!hasLeader(seen)) return NO_LEADER;
  const rest = without(node, seen);
  if (!rest.some(isVoter)) return 'This is the only voter';
  return spareVoters(rest) < 0 && 'No majority of the other voters is up: remove a node that is down first';
}

export function openRemove(node: Node, seen: Survey): void {
  const { id } = node;
  const remove = async () => {
    const { voters } = await api.delete('/cluster/nodes/{id}', { path: { id } });
    toast(`Removed ${id}. The voters are ${voters.join(', ')}`);
  };
  openDialog(
    <FormDialog title={`Remove ${id}`} submit="Remove" typeToConfirm={id} danger onSubmit={remove}>
      <p>The node stops, and its id can never be used again.</p>
      <p>
        <strong>Afterwards:</strong> {quorumStatement(without(node, seen))}
      </p>
    </FormDialog>,
  );
}

function without(node: Node, { nodes }: Survey): Node[] {
  return nodes.filter((other) => other.id !== node.id);
}
