// Follows the work on a repository's issues, in their tracker and in the cluster's API.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually } from "../cluster.js";

const WITHIN_MS = 1000 * Number(process.env.WITHIN_SECONDS ?? 300);

export const until = (what, probe) => eventually(what, probe, WITHIN_MS, 700);

/** Git hosts store whole seconds, and a command covers no change of its own second. */
export const nextSecond = () => sleep(1010 - (Date.now() % 1000));

/** Adds to the operations of trackers.js. */
export function backlogOf(cluster, { name: repo }, tracker) {
  const query = `?repo=${encodeURIComponent(repo)}`;
  const rows = async () => (await cluster.call("GET", `/agent-work${query}&limit=500`)).items;
  const row = async (number) => (await rows()).find((each) => each.number === number);
  const comments = async (number, pattern) => (await tracker.comments(number)).map(({ body }) => body).filter((body) => pattern.test(body));

  /** Waits until `count` comments fit the pattern, and returns the last one. */
  const shows = (number, pattern, count = 1) =>
    until(`${tracker.name(number)} shows ${pattern}`, async () => {
      const all = await comments(number, /^/);
      return all.filter((body) => pattern.test(body))[count - 1] ?? assert.fail(`${all.join("\n---\n")}\n${JSON.stringify(await row(number))}`);
    });

  return {
    ...{ ...tracker, rows, row, shows, commentsWith: comments },
    figures: () => cluster.call("GET", `/agent-work/figures${query}`),
    /** Waits for a phase of the work on an issue, and returns its row. */
    reaches: (number, phase) =>
      until(`${tracker.name(number)} is ${phase}`, async () => {
        const found = await row(number);
        return found?.phase === phase ? found : assert.fail(JSON.stringify(found) ?? "it has no row");
      }),
    /** Opens an issue with its blockers, and then adds the label. */
    async assign(title, { body, blockers = [], labels = ["agent"] } = {}) {
      const number = await tracker.open(title, body);
      for (const blocker of blockers) await tracker.block(number, blocker);
      for (const label of labels) await tracker.label(number, label);
      return number;
    },
    /** `ann` writes a command, and waits for a further comment that fits the pattern. */
    async orders(number, command, reply) {
      const [earlier] = await Promise.all([comments(number, reply), nextSecond()]);
      await tracker.say(number, "ann", `/orc ${command}`);
      return shows(number, reply, earlier.length + 1);
    },
  };
}
