// Starts a transport with its own cluster, and gives tests one way to use a component on any transport.

import assert from "node:assert/strict";

import { eventually, startCluster, startProgram } from "../cluster.js";
import { CONSUMERS, PROGRAM } from "./consumers.js";
import { startRabbitMq, startRedis } from "./servers.js";

export const TRANSPORTS = ["built-in", "redis", "rabbitmq"];
const SERVERS = { redis: startRedis, rabbitmq: startRabbitMq };

/** `components` holds the cluster's settings of that name. The built-in transport has no `broker`. */
export async function startTransport(t, name, { components, access = false, size = 1 }) {
  const [cluster, broker] = await Promise.all([startCluster(t, { access, size }), SERVERS[name]?.(t)]);
  await cluster.call("PUT", "/cluster/config", { components });
  const env = access ? { ORC_TOKEN: await cluster.token("worker") } : {};
  let count = 0;
  const transport = {
    name,
    cluster,
    broker,
    env,
    /** Creates a component without starting its bridge. */
    newComponent: (t) => new Component(t, transport, `component-${++count}`),
    /** Creates a component that can receive messages. */
    async component(t, flags) {
      const component = transport.newComponent(t);
      if (broker) await component.startBridge(flags);
      else await cluster.call("PUT", component.path, {});
      return component;
    },
  };
  return transport;
}

class Component {
  /** The payloads that the consumers of this component have received, in order. */
  received = [];
  #t;

  constructor(t, transport, id) {
    this.#t = t;
    Object.assign(this, { transport, cluster: transport.cluster, id, path: `/components/${id}` });
    this.url = transport.broker?.url ?? transport.cluster.url;
  }

  launchBridge(flags = [], env = {}) {
    const { name } = this.transport;
    const variables = { ...this.transport.env, ORC_LOG: "info", [`ORC_${name.toUpperCase()}_URL`]: this.url };
    const args = ["bridge", name, `--component=${this.id}`, ...flags];
    return this.cluster.start(this.#t, args, { ...variables, ...env });
  }

  async startBridge(flags, env) {
    this.bridge = this.launchBridge(flags, env);
    await printed(this.bridge, "the bridge is connected");
  }

  async consume(handle = () => {}, options = {}) {
    const record = (payload) => {
      this.received.push(payload);
      return handle(payload);
    };
    const consume = CONSUMERS[this.transport.name];
    const consumer = await consume({ url: this.url, component: this.id, handle: record, ...options });
    this.#t.after(consumer.stop);
    return consumer;
  }

  /** Starts a consumer in another process, which takes one message and never answers. */
  startStuckConsumer() {
    return startProgram(this.#t, process.execPath, [PROGRAM, this.transport.name, this.url, this.id]);
  }

  post(payload, { durable = true, timeout = 30_000 } = {}) {
    const body = { type: "note", payload, durable };
    return this.cluster.request("POST", `${this.path}/messages?timeout=${timeout}`, body);
  }

  async send(payloads) {
    for (const payload of payloads) {
      const { status, text } = await this.post(payload);
      assert.equal(status, 202, text);
    }
  }

  async queue(limit = 500) {
    return (await this.cluster.call("GET", `${this.path}/messages?limit=${limit}`)).items;
  }

  async dead() {
    return (await this.cluster.call("GET", `/messages/dead?component=${this.id}`)).items;
  }

  async isConnected() {
    return (await this.cluster.call("GET", this.path)).status === "connected";
  }

  /** Waits until the cluster has no message for the component, and checks that none is dead. */
  async drained() {
    await eventually(`the queue of ${this.id} is empty`, async () => {
      assert.equal((await this.queue(1)).length, 0, `received ${this.received}\n${this.bridge?.output}`);
      return true;
    });
    assert.deepEqual(await this.dead(), []);
  }
}

export async function printed(program, text) {
  await eventually(`the program prints "${text}"`, () => {
    assert.ok(program.output.includes(text), program.output);
    return true;
  });
}
