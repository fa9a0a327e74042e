// The listings that run tests. They start clusters of their own, and kill the leader in cache.test.js.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { it } from 'node:test';
import { LISTINGS } from '../support/listing.js';
import { BOUNDED, run } from '../support/waiting.js';

for (const [name, suite] of [
  ['unit-tests.sh', 'settings'],
  ['integration-tests.sh', 'the cache of an orchestrator'],
]) {
  it(name, BOUNDED, async () => {
    const { stdout } = await run('sh', [join(LISTINGS, name)]).catch((error) => assert.fail(error.stdout));
    assert.ok(stdout.includes(`▶ ${suite}`), stdout);
    assert.match(stdout, /ℹ pass [1-9]\d+\nℹ fail 0/);
  });
}
