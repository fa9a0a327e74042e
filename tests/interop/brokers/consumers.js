// A consumer for each transport, written with the transport's ordinary client library.
// `handle(payload)` returns the reply or throws. A consumer reconnects until its `stop` is called.
// As a program, `node consumers.js TRANSPORT URL COMPONENT` prints its first payload and never answers.

import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const RECONNECT_MS = 200;
const ignore = () => {};

export const PROGRAM = fileURLToPath(import.meta.url);

export const CONSUMERS = {
  async "built-in"({ url, component, handle }) {
    const { Client, Worker } = await import("../../../client/js/src/orchestrator/index.js");
    const worker = new Worker(new Client({ url }), { id: component, slots: 0, onWarning: ignore });
    await worker.onMessage("note", (message) => handle(message.payload)).start();
    return { stop: () => worker.stop() };
  },

  /** `acks` is how often the consumer acknowledges each message, and `batch` how many it reads at once. */
  async redis({ url, component, handle, acks = 1, batch = 1 }) {
    const { createClient } = await import("redis");
    const key = `orc:${component}`;
    return reconnecting(async (onStop) => {
      const redis = createClient({ url, socket: { reconnectStrategy: false } }).on("error", ignore);
      await redis.connect();
      onStop(() => redis.isOpen && redis.destroy());
      for (;;) {
        const [stream] = await redis.xReadGroup("orc", "test", { key, id: ">" }, { BLOCK: 0, COUNT: batch });
        for (const { id, message } of stream.messages) {
          const { error, reply } = await attempt(handle, message.payload);
          const fields = error ? { error } : reply && { payload: reply };
          if (fields) await redis.xAdd(message.replyTo, "*", { entry: id, ...fields });
        }
        const ids = stream.messages.map(({ id }) => id);
        for (let count = 0; count < acks; count++) await redis.xAck(key, "orc", ids);
      }
    });
  },

  async rabbitmq({ url, component, handle, acks = 1, batch = 1 }) {
    const { connect } = await import("amqplib");
    return reconnecting(async (onStop) => {
      const connection = (await connect(url, { noDelay: true })).on("error", ignore);
      onStop(() => connection.close().catch(ignore));
      const channel = (await connection.createChannel()).on("error", ignore);
      const closed = new Promise((resolve) => channel.on("close", resolve));
      const answer = async (message) => {
        if (message === null) return channel.close();
        const { replyTo, correlationId } = message.properties;
        const { error, reply = "" } = await attempt(handle, message.content);
        for (let count = 0; count < acks; count++) {
          channel.sendToQueue(replyTo, Buffer.from(reply), { correlationId, headers: error && { error } });
        }
        channel.ack(message);
      };
      await channel.prefetch(batch);
      await channel.consume(`orc:${component}`, (message) => answer(message).catch(ignore));
      await closed;
    });
  },
};

async function attempt(handle, payload) {
  try {
    return { reply: JSON.stringify(await handle(JSON.parse(payload))) };
  } catch (error) {
    return { error: error.message };
  }
}

/** Runs `consume` again whenever it ends. It passes a function that closes its connection to `onStop`. */
function reconnecting(consume) {
  let [isStopped, close] = [false, ignore];
  const onStop = (closeConnection) => {
    close = closeConnection;
    if (isStopped) throw new Error("the consumer is stopped");
  };
  const running = (async () => {
    while (!isStopped) {
      await consume(onStop).catch(ignore);
      await close();
      await sleep(RECONNECT_MS);
    }
  })();
  return {
    async stop() {
      isStopped = true;
      await close();
      await running;
    },
  };
}

if (process.argv[1] === PROGRAM) {
  const [transport, url, component] = process.argv.slice(2);
  const handle = (payload) => new Promise(() => console.log(`holding ${payload}`));
  await CONSUMERS[transport]({ url, component, handle });
}
