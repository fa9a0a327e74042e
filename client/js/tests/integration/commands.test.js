// The quick start and the listings that are commands. They start clusters of their own.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { findProgram } from '../../src/platform/program.js';
import { freshCheckout } from '../support/checkout.js';
import { BOUNDED } from '../support/waiting.js';

const LISTINGS = 'client/js/tests/listings';

async function runAfterBuild(t, command) {
  const { shell } = freshCheckout(t);
  await shell(`ln -s "$(command -v '${findProgram()}')" target/debug/orc`);
  return shell(command).catch((error) => assert.fail(error.stdout + error.stderr));
}

describe('in the root of a fresh clone, after a build', { ...BOUNDED, concurrency: 2 }, () => {
  for (const [name, suite] of [
    ['integration-tests.sh', 'the cache of an orchestrator'],
    ['unit-tests.sh', 'settings'],
  ]) {
    it(name, async (t) => {
      const { stdout } = await runAfterBuild(t, `sh ${LISTINGS}/${name}`);
      assert.ok(stdout.includes(`▶ ${suite}`), stdout);
      assert.match(stdout, /ℹ pass [1-9]\d+\nℹ fail 0/);
    });
  }

  it('quick-start.js', async (t) => {
    const { stdout, stderr } = await runAfterBuild(
      t,
      `cp ${LISTINGS}/quick-start.js . && node quick-start.js`,
    );
    assert.match(stdout + stderr, /^System healthy: true\nActive workflows: [01]\n$/);
  });

  it('examples.sh', async (t) => {
    const { stdout, stderr } = await runAfterBuild(t, `sh ${LISTINGS}/examples.sh`);
    assert.deepEqual([stdout.match(/^## /gm).length, stderr], [6, '']);
  });
});
