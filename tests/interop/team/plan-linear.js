// The scenario of requirement.js, with the tickets of Linear's double. Its pages are short, and the new leader finds the
// rate limit reached.

import assert from "node:assert/strict";
import { test } from "node:test";

// The double may have to download its schema, so it precedes the harness, which takes the network away.
import { startLinear } from "../linear/api.js";
import { cluster, shareCluster } from "../claude/harness.js";
import { trackerOfLinear } from "../backlogs/trackers.js";
import { landRequirement } from "./requirement.js";

shareCluster({ size: 3 });

test("a requirement in Linear lands task by task, and no person opens orc", async (t) => {
  const linear = await startLinear(t);
  linear.requestsMax = 2_500;
  linear.workspace.pageSize = 5;
  async function setUp({ name }) {
    const { code, output } = await cluster.orc(["repo", "set", name, "--tracker=linear:ENG", `--tracker-url=${linear.url}`], { LINEAR_API_KEY: linear.keys.bot });
    assert.equal(code, 0, output);
  }
  await landRequirement(t, { setUp, trackerOf: () => trackerOfLinear(linear), onLeaderKill: () => linear.limit(0, 15_000) });
  const refused = linear.requests.filter(({ status }) => status === 400);
  t.diagnostic(`${linear.requests.length} requests to Linear, of which it has refused ${refused.length} for their rate`);
  assert.ok(refused.length > 0 && linear.requests.length < linear.requestsMax);
  assert.deepEqual(linear.violations, []);
});
