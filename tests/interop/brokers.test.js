// Runs the scenarios of brokers/scenarios.js over the built-in queue, Redis and RabbitMQ, with real servers.
// The clusters of the brokers have access control on, and their bridges have only the role `worker`.

import { describe, test } from "node:test";

import { SCENARIOS, SETTINGS } from "./brokers/scenarios.js";
import { TRANSPORTS, startTransport } from "./brokers/transports.js";

describe("durable messages", { concurrency: true }, () => {
  for (const name of TRANSPORTS) {
    test(name, { concurrency: true }, async (t) => {
      const transport = await startTransport(t, name, { components: SETTINGS, access: name !== "built-in" });
      const scenarios = SCENARIOS.filter((scenario) => scenario.on?.includes(name) ?? true);
      const play = (scenario) => t.test(scenario.name, (t) => scenario.run(t, transport));
      await Promise.all(scenarios.filter((scenario) => !scenario.alone).map(play));
      for (const scenario of scenarios.filter((scenario) => scenario.alone)) await play(scenario);
    });
  }
});
