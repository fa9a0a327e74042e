// Shown until the cluster has a run.

import { currentNode } from '../../api/nodes';
import { identity } from '../../api/session';
import { shellWord } from '../../format/text';
import { Button } from '../../kit/Button';
import { Command } from '../../kit/Copy';
import { Card } from '../../kit/Layout';
import { startAndShow } from '../workflows/StartRun';

/** It uses only the actions that every worker offers by default. */
const DEMO = {
  name: 'Demo',
  steps: [
    { id: 'fetch', action: 'sleep', with: { ms: 1000 } },
    { id: 'build', needs: ['fetch'], action: 'sleep', with: { ms: 3000 } },
    { id: 'lint', needs: ['fetch'], action: 'sleep', with: { ms: 1500 } },
    { id: 'test', needs: ['build'], action: 'sleep', with: { ms: 2000 } },
    { id: 'report', needs: ['test', 'lint'], action: 'echo', with: { text: 'The demo has completed.' } },
  ],
};

export function FirstRun() {
  const address = shellWord(currentNode.value.replace(/\/api\/v1\/$/, ''));
  // A node serves TLS on the same port, and a saved token should only travel over it.
  const login = `orc login ${address.replace('http:', 'https:')}`;
  const demo = (
    <Button id="run-demo" need="write" kind="primary" onClick={() => startAndShow({ definition: DEMO })}>
      Run the demo
    </Button>
  );
  return (
    <Card title="No runs yet" actions={demo}>
      <p>Start a first run from a terminal. It appears here at once.</p>
      <Command text={identity.value?.mode === 'on' ? login : `export ORC_ADDR=${address}`} />
      <Command text="echo '{ name: Hello, steps: [{ id: greet, action: echo, with: { text: Hello } }] }' > hello.yaml" />
      <Command text="orc run hello.yaml --watch" />
      <p class="hint">
        Runs need a worker. <code>orc dev</code> has one built in, and <code>orc worker</code> starts another.
      </p>
    </Card>
  );
}
