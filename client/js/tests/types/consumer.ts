// A user's program. It is only compiled: with the committed types, and without the types of Node.

import {
  Client,
  checkFunctions,
  defineFunction,
  type Flow,
  FunctionTest,
  OrcError,
  OrchestratorFactory,
  SystemOrchestrator,
  type SystemStatus,
  type TaskHandler,
  TaskPriority,
  TaskState,
  Worker,
  withFlow,
} from 'orc-client';

const orchestrator = new SystemOrchestrator({ url: ['a:7420'], state: { maxVersions: 3 } });
orchestrator.registerTask<{ text: string }>(
  'count',
  (task, { signal }) => !signal.aborted && task.payload.text.length,
);
orchestrator.on('workflowFailed', ({ workflow, error }) => `${workflow.name}: ${error.code}`);
orchestrator.stateManager.subscribe('app.*', (change) => change.key.length);

export const id: string = await orchestrator.scheduleTask({ name: 'a', priority: TaskPriority.HIGH });
export const isDone: boolean = (await orchestrator.waitForTask(id)).state === TaskState.COMPLETED;
export const status: SystemStatus = OrchestratorFactory.testing().getStatus();
export const active: number = status.components.workflowManager.activeWorkflows;
export const workers: number | null = orchestrator.stateManager.getState<number>('config.workers');
export const codeOf = (error: unknown): string => (error instanceof OrcError ? error.code : '');

const client = new Client({ tokenFile: 'token' });
const square: TaskHandler<number> = ({ payload }) => payload ** 2;
await new Worker(client, { slots: 4 }).task('square', square).run();
for await (const event of await client.events.stream({ types: ['task.*'] })) event.seq.toFixed();

await client.runs.release(await client.runs.signalOrStart('batcher', 'item', 7, { dedupe: 'cart' }));

// @ts-expect-error: the key selects the run
client.runs.signalOrStart('batcher', 'item', 7, {});
// @ts-expect-error: an unknown setting
new SystemOrchestrator({ state: { maxVersion: 3 } });
// @ts-expect-error: an unknown event
orchestrator.on('workflowDone', () => {});
// @ts-expect-error: this event has no error
orchestrator.on('workflowCompleted', ({ error }) => error);
// @ts-expect-error: a task needs a name
orchestrator.scheduleTask({ type: 'count' });
// @ts-expect-error: the payload has no such field
orchestrator.registerTask<{ text: string }>('count', (task) => task.payload.words);
// @ts-expect-error: not a state
(await orchestrator.waitForWorkflow(id)).state === 'done';
// @ts-expect-error: the key may have no value
(await client.state.get('a')).value;

// A test's own context may take only text, and a handler may log any values.
type Log = import('orc-client').TaskContext['log'];
const logs: Log[] = [(text) => void text.length, (text: string) => void text];
for (const log of logs) log({ rows: 3 }, 'more');

const charge = async (user: string, cents: number) => ({
  user,
  cents,
  at: new Date(),
  note: undefined as string | undefined,
  raw: JSON.parse('1'),
});
const order = defineFunction('order', async ({ user }: { user: string }, flow) => {
  const receipt = await flow.step('charge', charge, [user, 5], { effects: true });
  const recorded: { user: string; cents: number; at: string; note?: string; raw: 1 } = receipt;
  const nothing: null = await flow.step('mail', () => {}, { retry: { limit: 5, delay: '1s' } });
  const [one, two] = await flow.all('both', [() => 1, (branch) => branch.call<string>('fix')]);
  const { size } = await flow.all('named', { size: (branch) => branch.step('size', () => 3) });
  const lengths = await flow.map('each', [user], (branch, item) => branch.step('length', () => item.length));
  const next = await flow.race('next', {
    paid: (branch) => branch.signal<{ cents: number }>('paid'),
    late: (branch) => branch.sleep('limit', '7d'),
  });
  if (next.winner === 'late') return flow.restart({ user });
  // @ts-expect-error: an argument of another type
  await flow.step('charge', charge, [user, '5']);
  // @ts-expect-error: the arguments are missing
  await flow.step('charge', charge);
  // @ts-expect-error: the wait can time out
  (await flow.signal('stop', { timeout: '1d' })).data;
  return { recorded, nothing, sum: one + two.length + size + lengths[0] + next.value.data.cents };
});
new Worker(client).function(order).function('plain', (_input, flow: Flow) => flow.ask({ prompt: 'Yes?' }));
orchestrator.registerTask('inner', (_task, context) => withFlow(context, (_input, flow) => flow.spend(1)));
await client.workflows.apply(order.definition);
export const sum: number = (await new FunctionTest(order, { input: { user: 'ada' } }).result()).sum;
export const key: string | undefined = (await checkFunctions(client, [order])).problems[0].key;
// @ts-expect-error: not the input of the function
new FunctionTest(order, { input: { user: 1 } });
