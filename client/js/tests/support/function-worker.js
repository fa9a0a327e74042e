// A worker that tests kill. It executes generated programs, and appends their steps to the file in its argument.

import { appendFileSync } from 'node:fs';
import { Client, Worker } from '../../src/orchestrator/index.js';
import { interpreter } from './programs.js';

const note = (event) => (step, seed) =>
  appendFileSync(process.argv[2], `${event} ${seed}/${step.id}${step.effects ? ' effects' : ''}\n`);

// With the same id, the cluster gives up the attempts of the killed process at once.
await new Worker(new Client(), { id: 'generated', slots: 4, onWarning() {} })
  .function(interpreter({ work: note('work'), received: note('received') }))
  .task('echo', ({ payload }) => payload)
  .run();
