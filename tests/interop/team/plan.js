// The scenario of requirement.js, with the issues of Gitea.

import { test } from "node:test";

import { shareCluster } from "../claude/harness.js";
import { trackerOfGitea } from "../backlogs/trackers.js";
import { landRequirement } from "./requirement.js";

shareCluster({ size: 3 });

test("a requirement lands task by task, and no person opens orc", (t) => landRequirement(t, { trackerOf: ({ repo, users }) => trackerOfGitea(repo, users) }));
