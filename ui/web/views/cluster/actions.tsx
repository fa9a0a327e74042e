// Changes of the leader and the members, each with the reason why it may be unavailable.

import { useLayoutEffect, useState } from 'preact/hooks';
import { ApiError, api, isMovingFiles } from '../../api/client';
import { capitalized, count } from '../../format/text';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast } from '../../kit/Toasts';
import { isUp, isVoter, type Node, quorumStatement, spareVoters } from './agreement';
import type { Survey } from './survey';

const NO_LEADER = 'The cluster has no leader';
const REMOVAL_PAUSE_MS = 200;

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
  openDialog(<RemoveDialog node={node} seen={seen} />);
}

/** Repeats the removal while the node's files move, until the dialog is closed. */
function RemoveDialog({ node, seen }: { node: Node; seen: Survey }) {
  const { id } = node;
  const [progress, setProgress] = useState('');
  const [closed] = useState(() => new AbortController());
  useLayoutEffect(() => () => closed.abort(), [closed]);
  const remove = async () => {
    while (!closed.signal.aborted) {
      try {
        const { voters } = await api.delete('/cluster/nodes/{id}', { path: { id } });
        return toast(`Removed ${id}. The voters are ${voters.join(', ')}`);
      } catch (error) {
        if (!(error instanceof ApiError && isMovingFiles(error))) throw error;
        setProgress(`${capitalized(error.message)}. Keep this dialog open.`);
      }
      await new Promise((resolve) => setTimeout(resolve, REMOVAL_PAUSE_MS));
    }
    toast(`${id} is still a member`);
  };
  const submit = () => remove().finally(() => setProgress(''));
  return (
    <FormDialog title={`Remove ${id}`} submit="Remove" typeToConfirm={id} danger onSubmit={submit}>
      <p>
        The node's artifacts move to other nodes. Then the node stops, and its id can never be used again.
      </p>
      <p>
        <strong>Afterwards:</strong> {quorumStatement(without(node, seen))}
      </p>
      {progress && <p role="status">{progress}</p>}
    </FormDialog>
  );
}

function without(node: Node, { nodes }: Survey): Node[] {
  return nodes.filter((other) => other.id !== node.id);
}
