import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { BOUNDED, run, temporaryFolder } from '../support/waiting.js';

const LIBRARY = new URL('../../src/orchestrator/index.js', import.meta.url);
const PRODUCTION = 'OrchestratorFactory.production()';

/** Starts a program that counts its starts in a state key, and runs until `finish` is called. */
async function start(t, cwd, creation) {
  const code = `
    import { OrchestratorFactory, SystemOrchestrator } from ${JSON.stringify(LIBRARY)};
    const orchestrator = ${creation};
    await orchestrator.initialize();
    const count = orchestrator.stateManager.getState('starts') + 1;
    await orchestrator.stateManager.setState('starts', count);
    console.log(count, orchestrator.getStatus().components.stateManager.persistenceEnabled ? 'kept' : 'temporary');
    process.stdin.resume().on('end', () => orchestrator.shutdown());`;
  const program = run(process.execPath, ['--input-type=module', '-e', code], { cwd });
  const { child } = program;
  t.after(() => child.kill());
  await Promise.race([once(child.stdout, 'data'), program]);
  const finish = async () => {
    child.stdin.end();
    const { stdout, stderr } = await program;
    return (stdout + stderr).trim();
  };
  return { child, finish };
}

const outputOf = async (...args) => (await start(...args)).finish();

describe('the data folder of an orchestrator', { ...BOUNDED, concurrency: 3 }, () => {
  it('goes to one of two programs that start at once, and the other warns', async (t) => {
    const cwd = temporaryFolder(t);
    const programs = await Promise.all([1, 2].map(() => start(t, cwd, PRODUCTION)));
    const [first, second] = (await Promise.all(programs.map(({ finish }) => finish()))).sort();
    assert.equal(first, '1 kept');
    assert.match(second, /^1 temporary\norc: this cluster is temporary: another orchestrator is using/);
    assert.equal(await outputOf(t, cwd, PRODUCTION), '2 kept');
  });

  it('is not replaced by a temporary one if the program names it', async (t) => {
    const cwd = temporaryFolder(t);
    const creation = "new SystemOrchestrator({ state: { storagePath: 'my data' } })";
    const first = await start(t, cwd, creation);
    await assert.rejects(start(t, cwd, creation), { stderr: /is using the folder my data.*START_FAILED/s });
    assert.equal(await first.finish(), '1 kept');
  });

  it('keeps the state with each way to ask for persistence, also after a kill', async (t) => {
    const cwd = temporaryFolder(t);
    (await start(t, cwd, PRODUCTION)).child.kill('SIGKILL');
    assert.equal(await outputOf(t, cwd, 'new SystemOrchestrator({ enablePersistence: true })'), '2 kept');
    assert.equal(
      await outputOf(t, cwd, 'OrchestratorFactory.testing({ enablePersistence: true })'),
      '3 kept',
    );
    assert.equal(readFileSync(join(cwd, '.orc-data/.gitignore'), 'utf8'), '*\n');
  });

  it('is temporary unless the program asks for persistence', async (t) => {
    const cwd = temporaryFolder(t);
    assert.equal(await outputOf(t, cwd, 'new SystemOrchestrator()'), '1 temporary');
    assert.deepEqual(readdirSync(cwd), []);
  });

  it('is temporary, with a warning, if it cannot be created', async (t) => {
    const cwd = temporaryFolder(t);
    writeFileSync(join(cwd, '.orc-data'), '');
    assert.match(await outputOf(t, cwd, PRODUCTION), /^1 temporary\n.*\.orc-data cannot be written/);
  });

  it('stops the start if it is damaged', async (t) => {
    const cwd = temporaryFolder(t);
    mkdirSync(join(cwd, '.orc-data'));
    writeFileSync(join(cwd, '.orc-data/dev.json'), '{');
    await assert.rejects(start(t, cwd, PRODUCTION), { stderr: /dev\.json cannot be read/ });
  });
});
