import { words } from '../../format/text';
import { Button } from '../../kit/Button';
import { toast } from '../../kit/Toasts';
import { scopeOfName } from '../runs/permissions';

interface Props {
  kind: 'workflow' | 'schedule';
  name: string;
  /** The workflow that the token must cover. */
  workflow: string;
  paused: boolean;
  send: (verb: 'pause' | 'resume') => Promise<{ paused: boolean }>;
}

export function PauseButton({ kind, name, workflow, paused, send }: Props) {
  const verb = paused ? 'resume' : 'pause';
  const toggle = async () => {
    const changed = await send(verb);
    toast(`${changed.paused ? 'Paused' : 'Resumed'} ${name}`, () => send(paused ? 'pause' : 'resume'));
  };
  const label = kind === 'schedule' ? `${words(verb)} ${name}` : undefined;
  return (
    <Button id={`${verb}-${kind}`} need="write" scope={scopeOfName(workflow)} label={label} onClick={toggle}>
      {words(verb)}
    </Button>
  );
}
