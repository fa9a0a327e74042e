import { useState } from 'preact/hooks';
import { api } from '../../api/client';
import { shellWord } from '../../format/text';
import { Command } from '../../kit/Copy';
import { FormDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { Prose } from '../../kit/Notice';
import { toast } from '../../kit/Toasts';
import { isUp, type Node } from './agreement';

/** No call can add a node: it joins by itself. This dialog writes its command, and checks the result. */
export function AddNode({ nodes }: { nodes: Node[] }) {
  const [typed, setTyped] = useState({
    number: String(Math.max(...nodes.map(({ id }) => Number(id.replace('node-', '')))) + 1),
    folder: '/var/lib/orc',
    httpAddr: 'HOST:7420',
    peerAddr: 'HOST:7520',
  });
  const { number, folder, httpAddr, peerAddr } = typed;
  const members = nodes.filter(isUp).map((node) => node.peerAddr);
  const flags = {
    'node-id': number,
    'data-dir': folder,
    listen: httpAddr,
    'peer-listen': peerAddr,
    join: members.join(','),
  };
  const words = Object.entries(flags).map(([flag, value]) => `--${flag} ${shellWord(value)}`);
  const check = async () => {
    const id = `node-${number}`;
    const { voters } = await api.post('/cluster/nodes', { body: { id, httpAddr, peerAddr } });
    toast(`${id} is a ${voters.includes(id) ? 'voter' : 'learner'}`);
  };
  const field = (name: keyof typeof typed, label: string, hint?: string) => (
    <Field label={label} hint={hint}>
      <input
        value={typed[name]}
        autocapitalize="none"
        required
        onInput={(event) => setTyped({ ...typed, [name]: event.currentTarget.value })}
      />
    </Field>
  );
  return (
    <FormDialog title="Add a node" submit="Check that it has joined" onSubmit={check}>
      <p>A new node joins as a learner, and becomes a voter when it has caught up.</p>
      {field('number', 'Number', 'The number of a removed node cannot be used again.')}
      {field('folder', 'Empty data folder')}
      {field('httpAddr', 'Client address')}
      {field('peerAddr', 'Peer address')}
      <p>
        <Prose text="Run this on the new machine. If the cluster has a key, also pass an invitation from `orc cluster invite` in `ORC_INVITE`." />
      </p>
      <div class="cluster-command">
        <Command text={['orc server', ...words].join(' \\\n  ')} />
      </div>
    </FormDialog>
  );
}
