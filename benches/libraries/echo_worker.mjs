// The JavaScript worker of benches/bench_libraries.py, which describes the arguments and the output.
// The package.json in the root of the repository gives the library its name.

const started = performance.now();
const { Client, Worker } = await import('orc-client');

const [mode, action, slots] = process.argv.slice(2);
const client = new Client();
const worker = new Worker(client, { slots: Number(slots) }).task(action, async (task) => task.payload);

if (mode === 'serve') {
  await worker.run();
} else {
  await worker.start();
  const id = await client.tasks.schedule({ name: 'First', action, payload: { n: 1 } });
  const { output } = await client.tasks.wait(id);
  console.log(JSON.stringify({ output, ms: performance.now() - started }));
  await worker.stop();
}
