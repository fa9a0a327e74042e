// Generated from ../src. Do not edit: run `npm run fix`.
"use strict";
var __create = Object.create;
var __defProp = Object.defineProperty;
var __getOwnPropDesc = Object.getOwnPropertyDescriptor;
var __getOwnPropNames = Object.getOwnPropertyNames;
var __getProtoOf = Object.getPrototypeOf;
var __hasOwnProp = Object.prototype.hasOwnProperty;
var __name = (target, value) => __defProp(target, "name", { value, configurable: true });
var __esm = (fn, res, err) => function __init() {
  if (err) throw err[0];
  try {
    return fn && (res = (0, fn[__getOwnPropNames(fn)[0]])(fn = 0)), res;
  } catch (e) {
    throw err = [e], e;
  }
};
var __export = (target, all) => {
  for (var name in all)
    __defProp(target, name, { get: all[name], enumerable: true });
};
var __copyProps = (to, from, except, desc) => {
  if (from && typeof from === "object" || typeof from === "function") {
    for (let key of __getOwnPropNames(from))
      if (!__hasOwnProp.call(to, key) && key !== except)
        __defProp(to, key, { get: () => from[key], enumerable: !(desc = __getOwnPropDesc(from, key)) || desc.enumerable });
  }
  return to;
};
var __toESM = (mod, isNodeMode, target) => (target = mod != null ? __create(__getProtoOf(mod)) : {}, __copyProps(
  // If the importer is in node compatibility mode or this is not an ESM
  // file that has been converted to a CommonJS file using a Babel-
  // compatible transform (i.e. "__esModule" has not been set), then set
  // "default" to the CommonJS "module.exports" for node compatibility.
  isNodeMode || !mod || !mod.__esModule ? __defProp(target, "default", { value: mod, enumerable: true }) : target,
  mod
));
var __toCommonJS = (mod) => __copyProps(__defProp({}, "__esModule", { value: true }), mod);

// src/json.js
function writeJson(root) {
  const path2 = [];
  return JSON.stringify(root, function(key, given) {
    if (typeof given === "string" || typeof given === "boolean" || Number.isFinite(given)) return given;
    while (path2.length > 0 && path2.at(-1)?.value !== this) path2.pop();
    const value = simplify(given);
    path2.push({ key, value });
    const loss = value === null && kindOf(this[key]) === "Date" ? "an invalid date" : lossOf(value);
    if (!loss) return value;
    const place = path2.slice(1).map((step) => `/${step.key}`);
    throw new TypeError(`${place.join("") || "it"} is ${loss}`);
  });
}
function kindOf(value) {
  return Object.prototype.toString.call(value).slice(8, -1);
}
function simplify(value) {
  switch (kindOf(value)) {
    case "Set":
      return [...value];
    case "Map": {
      const hasPlainKeys = [...value.keys()].every((key) => typeof key === "string" || Number.isFinite(key));
      const object = hasPlainKeys ? Object.fromEntries(value) : {};
      return Object.keys(object).length === value.size ? object : value;
    }
    case "Error":
    case "DOMException":
      return { name: value.name, message: value.message, cause: value.cause, errors: value.errors, ...value };
    case "Number":
    case "String":
    case "Boolean":
      return value.valueOf();
    default:
      return value;
  }
}
function lossOf(value) {
  if (typeof value === "number" && !Number.isFinite(value))
    return `${value}: use a finite number, null or text`;
  if (typeof value === "function") return "a function: the cluster takes only data, and conditions as text";
  if (typeof value === "symbol" || typeof value === "bigint") return `a ${typeof value}: convert it to text`;
  if (typeof value !== "object" || value === null || Array.isArray(value)) return void 0;
  if (typeof value.then === "function") return "a promise: await it";
  if (kindOf(value) === "Map")
    return "a Map whose keys are not distinct texts or numbers: convert it to a list";
  if (!hidesContent(value)) return void 0;
  return `an object of the class ${value.constructor?.name || kindOf(value)}: convert it, or give it a \`toJSON\``;
}
function hidesContent(object) {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype || !Object.getPrototypeOf(prototype)) return false;
  if (object.length === 0 || Object.keys(object).length > 0) return false;
  return kindOf(object) !== "Object" || Reflect.ownKeys(prototype).length > 1;
}
var init_json = __esm({
  "src/json.js"() {
    "use strict";
    __name(writeJson, "writeJson");
    __name(kindOf, "kindOf");
    __name(simplify, "simplify");
    __name(lossOf, "lossOf");
    __name(hidesContent, "hidesContent");
  }
});

// src/errors.js
function isTaskError(error) {
  return error?.[TASK_ERROR] === true;
}
function findTaskError(thrown) {
  const errors = /* @__PURE__ */ new Set([thrown]);
  for (const error of errors) {
    if (isTaskError(error) || errors.size > WRAPPED_MAX) continue;
    errors.add(error?.cause);
    if (Array.isArray(error?.errors)) for (const member of error.errors) errors.add(member);
  }
  const found = [...errors].filter(isTaskError);
  return found.find((error) => !error.retryable) ?? found.at(0);
}
function noVerdictOf(error) {
  if (error?.code === "TASK_PARKED") return { wait: "answer" };
  const { wait, unfit } = error?.[NO_VERDICT] ?? {};
  return {
    wait: wait === "time" ? wait : void 0,
    unfit: ["beforeStart", "halfway", "code"].includes(unfit) ? unfit : void 0
  };
}
function usage(detail, cause) {
  return new OrcError("USAGE", detail, { executed: false, cause });
}
function hasCode(error, code) {
  return error instanceof OrcError && error.code === code;
}
function messageOf(error) {
  try {
    return String(error?.message || error?.code || error);
  } catch {
    return "an error without text";
  }
}
function printWarning(message) {
  console.warn(`orc: ${message}`);
}
var OrcError, TASK_ERROR, NO_VERDICT, WRAPPED_MAX, TaskError;
var init_errors = __esm({
  "src/errors.js"() {
    "use strict";
    init_json();
    OrcError = class extends Error {
      static {
        __name(this, "OrcError");
      }
      /**
       * @param {string} code
       * @param {string} detail
       * @param {ErrorFields} [fields]
       */
      constructor(code, detail, fields = {}) {
        const mistakes = (fields.errors ?? []).map((error) => `
  ${error.pointer}: ${error.detail}`).join("");
        const hint = fields.hint ? `
  hint: ${fields.hint}` : "";
        super(detail + mistakes + hint, fields.cause === void 0 ? void 0 : { cause: fields.cause });
        this.name = "OrcError";
        this.code = code;
        this.detail = detail;
        this.hint = fields.hint;
        this.status = fields.status;
        this.requestId = fields.requestId;
        this.retryable = fields.retryable ?? false;
        this.executed = fields.executed;
        this.idempotencyKey = fields.idempotencyKey;
        this.errors = fields.errors ?? [];
        this.workflowId = fields.workflowId;
        this.taskId = fields.taskId;
        this.componentId = fields.componentId;
        this.firstSeq = fields.firstSeq;
      }
    };
    TASK_ERROR = /* @__PURE__ */ Symbol.for("orc.TaskError");
    NO_VERDICT = /* @__PURE__ */ Symbol.for("orc.TaskError.noVerdict");
    WRAPPED_MAX = 1e5;
    TaskError = class extends Error {
      static {
        __name(this, "TaskError");
      }
      /**
       * @param {string} code Such as `NO_ROWS`. Retry policies can refer to it.
       * @param {string} message
       * @param {TaskErrorOptions} [options]
       */
      constructor(code, message, options = {}) {
        const second = message;
        const hasOptions = kindOf(second) === "Object";
        const { retryable, retryAfter, wait, unfit, ...rest } = hasOptions ? { ...second, ...options } : options;
        super(hasOptions ? second.message ?? code : message, rest);
        Object.defineProperty(this, TASK_ERROR, { value: true });
        this.name = "TaskError";
        this.code = code;
        this.retryable = retryable ?? true;
        this.retryAfter = retryAfter;
        if (wait || unfit) Object.defineProperty(this, NO_VERDICT, { value: { wait, unfit } });
      }
    };
    __name(isTaskError, "isTaskError");
    __name(findTaskError, "findTaskError");
    __name(noVerdictOf, "noVerdictOf");
    __name(usage, "usage");
    __name(hasCode, "hasCode");
    __name(messageOf, "messageOf");
    __name(printWarning, "printWarning");
  }
});

// src/time.js
function onAbort(signal, react) {
  if (signal?.aborted) react();
  if (!signal || signal.aborted) return () => {
  };
  const all = reactions.get(signal) ?? /* @__PURE__ */ new Set();
  if (!reactions.has(signal)) {
    reactions.set(signal, all);
    signal.addEventListener("abort", () => {
      for (const reaction of all) reaction();
    });
  }
  all.add(react);
  return () => all.delete(react);
}
function after(delay, react) {
  if (delay > DELAY_MAX) return () => {
  };
  const timer = setTimeout(react, Math.max(0, delay));
  return () => clearTimeout(timer);
}
async function sleep(delay, signal) {
  const limit = new TimeLimit(delay, signal);
  await new Promise((resolve2) => onAbort(limit.signal, () => resolve2(void 0)));
  limit.release();
}
function within(delay, promise) {
  return new Promise((resolve2, reject) => {
    const cancel = after(delay, () => resolve2(false));
    promise.then(() => resolve2(true), reject).finally(cancel);
  });
}
function checkTimeout(timeout) {
  if (typeof timeout === "number" && !Number.isNaN(timeout)) return;
  const shown = typeof timeout === "string" ? JSON.stringify(timeout) : timeout;
  throw usage(`\`timeout\` is ${shown}, but must be a number of milliseconds`);
}
async function settleAll(promises) {
  await Promise.allSettled(promises);
  await Promise.all(promises);
}
function backoff(failures, nodeCount = 1) {
  if (failures % nodeCount !== 0) return 0;
  return Math.min(50 * 2 ** (failures / nodeCount - 1), 1e3) * (0.5 + Math.random() / 2);
}
var DELAY_MAX, reactions, TimeLimit, Latch;
var init_time = __esm({
  "src/time.js"() {
    "use strict";
    init_errors();
    DELAY_MAX = 2 ** 31 - 1;
    reactions = /* @__PURE__ */ new WeakMap();
    __name(onAbort, "onAbort");
    __name(after, "after");
    __name(sleep, "sleep");
    __name(within, "within");
    __name(checkTimeout, "checkTimeout");
    __name(settleAll, "settleAll");
    __name(backoff, "backoff");
    TimeLimit = class {
      static {
        __name(this, "TimeLimit");
      }
      #controller = new AbortController();
      #cancelTimer = /* @__PURE__ */ __name(() => {
      }, "#cancelTimer");
      #unlinks;
      /**
       * @param {number} delay
       * @param {(AbortSignal | undefined)[]} parents
       */
      constructor(delay, ...parents) {
        this.restart(delay);
        this.#unlinks = parents.map((parent) => onAbort(parent, () => this.#controller.abort(parent?.reason)));
      }
      get signal() {
        return this.#controller.signal;
      }
      /** @param {number} delay */
      restart(delay) {
        this.#cancelTimer();
        this.#cancelTimer = after(delay, () => this.#controller.abort(new Error("no answer in time")));
      }
      /** Aborts the signal now. */
      abort() {
        this.release();
        this.#controller.abort();
      }
      release() {
        this.#cancelTimer();
        for (const unlink of this.#unlinks) unlink();
      }
    };
    Latch = class {
      static {
        __name(this, "Latch");
      }
      open = /* @__PURE__ */ __name(() => {
      }, "open");
      /** @type {Promise<void>} */
      opened = new Promise((resolve2) => {
        this.open = resolve2;
      });
    };
  }
});

// src/platform/names.js
var import_node_dns, Names;
var init_names = __esm({
  "src/platform/names.js"() {
    "use strict";
    import_node_dns = __toESM(require("node:dns"), 1);
    Names = class {
      static {
        __name(this, "Names");
      }
      /** For each name of several nodes, the address that came first last time. @type {Map<string, string>} */
      #latest = /* @__PURE__ */ new Map();
      /** @param {string} host */
      isShared(host) {
        return this.#latest.has(host);
      }
      /**
       * Replaces `dns.lookup` in an agent.
       * @param {string} host
       * @param {{ all?: boolean }} options
       * @param {(error: Error | null, found: any, family?: any) => void} done
       */
      lookup(host, options, done) {
        import_node_dns.default.lookup(host, { ...options, all: true }, (error, found) => {
          if (error) return done(error, void 0);
          const ordered = this.#order(host, found);
          return options.all ? done(null, ordered) : done(null, ordered[0].address, ordered[0].family);
        });
      }
      /**
       * @param {string} host
       * @param {{ address: string, family: number }[]} found
       */
      #order(host, found) {
        if (!found.some((a) => found.some((b) => a.family === b.family && a.address !== b.address))) {
          this.#latest.delete(host);
          return found;
        }
        const latest = this.#latest.get(host);
        const sorted = [...found].sort((a, b) => a.address < b.address ? -1 : 1);
        const first = latest ? sorted.find(({ address }) => address > latest) ?? sorted[0] : found[0];
        this.#latest.set(host, first.address);
        return [first, ...found.filter((other) => other !== first)];
      }
    };
  }
});

// src/platform/websocket.js
function upgradeHeaders() {
  return {
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": (0, import_node_crypto.randomBytes)(16).toString("base64")
  };
}
function acceptUpgrade(sent, response, connection, head) {
  const proof = (0, import_node_crypto.createHash)("sha1").update(sent["sec-websocket-key"]).update(HANDSHAKE_GUID).digest("base64");
  if (response.headers["sec-websocket-accept"] !== proof) return void 0;
  return new TextSocket(connection, head);
}
var import_node_crypto, HANDSHAKE_GUID, Opcode, FINAL, MASKED, MESSAGE_BYTES_MAX, CLOSE_TIMEOUT, TextSocket;
var init_websocket = __esm({
  "src/platform/websocket.js"() {
    "use strict";
    import_node_crypto = require("node:crypto");
    HANDSHAKE_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    Opcode = { CONTINUATION: 0, TEXT: 1, CLOSE: 8, PING: 9, PONG: 10 };
    FINAL = 128;
    MASKED = 128;
    MESSAGE_BYTES_MAX = 64 << 20;
    CLOSE_TIMEOUT = 1e3;
    __name(upgradeHeaders, "upgradeHeaders");
    __name(acceptUpgrade, "acceptUpgrade");
    TextSocket = class {
      static {
        __name(this, "TextSocket");
      }
      #connection;
      #unread;
      /** The frames of a message that is not complete yet. @type {Buffer[]} */
      #fragments = [];
      #fragmentBytes = 0;
      #heardAt = performance.now();
      /** @type {Promise<void>} */
      #closed;
      /**
       * @param {Connection} connection
       * @param {Buffer} head
       */
      constructor(connection, head) {
        this.#connection = connection;
        this.#unread = head;
        this.#closed = new Promise((resolve2) => connection.once("close", () => resolve2()));
        connection.setNoDelay(true).setTimeout(0);
        connection.on("error", () => this.destroy()).on("end", () => this.destroy());
      }
      get backlog() {
        return this.#connection.writableLength;
      }
      get silence() {
        return performance.now() - this.#heardAt;
      }
      /** @param {(text: string) => void} onText */
      listen(onText) {
        const receive = /* @__PURE__ */ __name((chunk) => {
          this.#heardAt = performance.now();
          this.#unread = this.#unread.length > 0 ? Buffer.concat([this.#unread, chunk]) : chunk;
          while (!this.#connection.destroyed && this.#readFrame(onText)) ;
        }, "receive");
        this.#connection.on("data", receive);
        receive(Buffer.alloc(0));
        return this.#closed;
      }
      /** @param {string} text */
      send(text) {
        this.#write(Opcode.TEXT, Buffer.from(text));
      }
      ping() {
        this.#write(Opcode.PING, Buffer.alloc(0));
      }
      close() {
        this.#write(Opcode.CLOSE, Buffer.alloc(0));
        this.#connection.end();
        setTimeout(() => this.destroy(), CLOSE_TIMEOUT).unref();
      }
      destroy() {
        this.#connection.destroy();
      }
      /**
       * Handles the first unread frame, if it is complete.
       * @param {(text: string) => void} onText
       */
      #readFrame(onText) {
        const bytes = this.#unread;
        if (bytes.length < 2) return false;
        const short = bytes[1] & ~MASKED;
        const start2 = short === 127 ? 10 : short === 126 ? 4 : 2;
        if (bytes.length < start2) return false;
        const length = start2 === 10 ? Number(bytes.readBigUInt64BE(2)) : start2 === 4 ? bytes.readUInt16BE(2) : short;
        if (bytes[1] & MASKED || this.#fragmentBytes + length > MESSAGE_BYTES_MAX) {
          this.destroy();
          return false;
        }
        if (bytes.length < start2 + length) return false;
        const payload = bytes.subarray(start2, start2 + length);
        this.#unread = bytes.subarray(start2 + length);
        const opcode = bytes[0] & ~FINAL;
        if (opcode === Opcode.TEXT || opcode === Opcode.CONTINUATION) {
          this.#fragments.push(payload);
          this.#fragmentBytes += length;
          if (bytes[0] & FINAL) {
            this.#fragmentBytes = 0;
            onText(Buffer.concat(this.#fragments.splice(0)).toString());
          }
        } else if (opcode === Opcode.PING) this.#write(Opcode.PONG, payload);
        else if (opcode === Opcode.CLOSE) this.close();
        else if (opcode !== Opcode.PONG) this.destroy();
        return true;
      }
      /**
       * @param {number} opcode
       * @param {Buffer} payload
       */
      #write(opcode, payload) {
        if (!this.#connection.writable) return;
        const { length } = payload;
        const maskAt = length > 65535 ? 10 : length > 125 ? 4 : 2;
        const frame = Buffer.allocUnsafe(maskAt + 4 + length);
        frame[0] = FINAL | opcode;
        frame[1] = MASKED | (maskAt === 10 ? 127 : maskAt === 4 ? 126 : length);
        if (maskAt === 10) frame.writeBigUInt64BE(BigInt(length), 2);
        if (maskAt === 4) frame.writeUInt16BE(length, 2);
        const mask = (0, import_node_crypto.randomBytes)(4);
        mask.copy(frame, maskAt);
        for (let at = 0; at < length; at++) frame[maskAt + 4 + at] = payload[at] ^ mask[at & 3];
        this.#connection.write(frame);
      }
    };
  }
});

// src/platform/program.js
function findProgram() {
  return process.env.ORC_BIN || newestBuild() || "orc";
}
function newestBuild() {
  const { url } = import_meta;
  if (!url?.endsWith(`/${PLACE_IN_CHECKOUT}`)) return void 0;
  const root = (0, import_node_url.fileURLToPath)(url.slice(0, -PLACE_IN_CHECKOUT.length));
  if (!(0, import_node_fs.existsSync)((0, import_node_path.join)(root, "node/Cargo.toml"))) return void 0;
  return ["debug", "release"].map((profile) => (0, import_node_path.resolve)(root, process.env.CARGO_TARGET_DIR || "target", profile, "orc")).filter((path2) => (0, import_node_fs.existsSync)(path2)).sort((one, other) => (0, import_node_fs.statSync)(other).mtimeMs - (0, import_node_fs.statSync)(one).mtimeMs).at(0);
}
var import_node_fs, import_node_path, import_node_url, import_meta, PLACE_IN_CHECKOUT;
var init_program = __esm({
  "src/platform/program.js"() {
    "use strict";
    import_node_fs = require("node:fs");
    import_node_path = require("node:path");
    import_node_url = require("node:url");
    import_meta = {};
    PLACE_IN_CHECKOUT = "client/js/src/platform/program.js";
    __name(findProgram, "findProgram");
    __name(newestBuild, "newestBuild");
  }
});

// src/platform/dev-cluster.js
var dev_cluster_exports = {};
__export(dev_cluster_exports, {
  start: () => start
});
async function start(dataDir) {
  if (dataDir) await prepareFolder(dataDir);
  const deadline = performance.now() + LOCK_TIMEOUT;
  for (; performance.now() < deadline; await sleep(LOCK_PAUSE)) {
    const cluster = await startUnlessLocked(dataDir);
    if (cluster) return cluster;
  }
  throw folderUnavailable(`another orchestrator is using the folder ${dataDir}`);
}
async function prepareFolder(dataDir) {
  try {
    const isNew = await (0, import_promises.mkdir)(dataDir, { recursive: true, mode: 448 });
    if (isNew) await (0, import_promises.writeFile)((0, import_node_path2.join)(dataDir, ".gitignore"), "*\n");
    await (0, import_promises.access)(dataDir, import_node_fs2.constants.W_OK);
  } catch (error) {
    throw folderUnavailable(`the folder ${dataDir} cannot be written (${messageOf(error)})`);
  }
}
function folderUnavailable(detail) {
  const hint = "pass another state.storagePath, or `url` to share a cluster";
  return Object.assign(new OrcError("START_FAILED", detail, { hint }), { isFolderUnavailable: true });
}
async function startUnlessLocked(dataDir) {
  const storage = dataDir ? ["--data-dir", dataDir] : ["--ephemeral"];
  const port = dataDir ? lastingPort() : await freePort();
  const command = [findProgram(), "dev", "--port", String(port), ...storage];
  const child = (0, import_node_child_process.spawn)("/bin/sh", ["-c", SCRIPT, "sh", dataDir ?? "", ...command], { detached: true });
  const ended = (0, import_node_events.once)(child, "close").catch(messageOf);
  const stop = /* @__PURE__ */ __name(async () => {
    child.stdin.destroy();
    await ended;
  }, "stop");
  let output = "";
  let url;
  const ready = new Promise((resolve2) => {
    const read3 = /* @__PURE__ */ __name((text) => {
      output = (output + text).slice(-4096);
      url ??= /^node-1 pid \d+ (\S+) /m.exec(output)?.[1];
      if (url && output.includes("/api/v1")) resolve2(void 0);
    }, "read");
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", read3);
  });
  const isInTime = await within(START_TIMEOUT, Promise.race([ready, ended]));
  if (isInTime && url && child.exitCode === null && child.signalCode === null) return { url, stop };
  await stop();
  if (child.exitCode === EXIT_LOCKED) return void 0;
  throw new OrcError(
    "START_FAILED",
    `\`${command.join(" ")}\` did not start: ${output.trim() || await ended}`,
    {
      hint: "pass `url` or set ORC_ADDR to join a cluster, or set ORC_BIN to the path of the program `orc`"
    }
  );
}
function lastingPort() {
  return 2e4 + Math.floor(Math.random() * 1e4);
}
async function freePort() {
  const server = (0, import_node_net.createServer)().listen(0, "127.0.0.1");
  await (0, import_node_events.once)(server, "listening");
  const { port } = (
    /** @type {AddressInfo} */
    server.address()
  );
  await (0, import_node_events.once)(server.close(), "close");
  return port;
}
var import_node_child_process, import_node_events, import_node_fs2, import_promises, import_node_net, import_node_path2, START_TIMEOUT, LOCK_TIMEOUT, LOCK_PAUSE, EXIT_LOCKED, SCRIPT;
var init_dev_cluster = __esm({
  "src/platform/dev-cluster.js"() {
    "use strict";
    import_node_child_process = require("node:child_process");
    import_node_events = require("node:events");
    import_node_fs2 = require("node:fs");
    import_promises = require("node:fs/promises");
    import_node_net = require("node:net");
    import_node_path2 = require("node:path");
    init_errors();
    init_time();
    init_program();
    START_TIMEOUT = 6e4;
    LOCK_TIMEOUT = 5e3;
    LOCK_PAUSE = 100;
    EXIT_LOCKED = 111;
    SCRIPT = `exec 3<&0
if [ -n "$1" ]; then exec <"$1"; flock -n 0 2>/dev/null; [ $? != 1 ] || exit ${EXIT_LOCKED}; fi
shift
(read -r _ <&3; kill $$) </dev/null >/dev/null 2>&1 &
exec "$@"`;
    __name(start, "start");
    __name(prepareFolder, "prepareFolder");
    __name(folderUnavailable, "folderUnavailable");
    __name(startUnlessLocked, "startUnlessLocked");
    __name(lastingPort, "lastingPort");
    __name(freePort, "freePort");
  }
});

// src/platform/tls.js
var tls_exports = {};
__export(tls_exports, {
  createSecureAgent: () => createSecureAgent
});
function createSecureAgent(ca, options) {
  if (!ca) return new import_node_https.default.Agent(options);
  const isText = ca.includes("-----BEGIN");
  let trusted = trust(isText ? ca : read(ca));
  if (isText || !import_node_fs3.default.statSync(ca).isFile())
    return new import_node_https.default.Agent({ ...options, secureContext: trusted.context });
  const agent = new import_node_https.default.Agent({ ...options, maxCachedSessions: 0 });
  const connect = (
    /** @type {any} */
    agent.createConnection.bind(agent)
  );
  const createConnection = /* @__PURE__ */ __name((target, callback) => {
    try {
      const pem = read(ca);
      if (pem !== trusted.pem) trusted = trust(pem);
    } catch {
    }
    return connect({ ...target, secureContext: trusted.context }, callback);
  }, "createConnection");
  return Object.assign(agent, { createConnection });
}
function read(file) {
  try {
    return import_node_fs3.default.readFileSync(file, "utf8");
  } catch (error) {
    throw usage(`the certificate authority cannot be read: ${messageOf(error)}`, error);
  }
}
function trust(pem) {
  if (!pem.includes("-----END CERTIFICATE-----"))
    throw usage("the certificate authority (`ca` or ORC_CA) holds no PEM certificate");
  return { pem, context: import_node_tls.default.createSecureContext({ ca: [...import_node_tls.default.rootCertificates, pem] }) };
}
var import_node_fs3, import_node_https, import_node_tls;
var init_tls = __esm({
  "src/platform/tls.js"() {
    "use strict";
    import_node_fs3 = __toESM(require("node:fs"), 1);
    import_node_https = __toESM(require("node:https"), 1);
    import_node_tls = __toESM(require("node:tls"), 1);
    init_errors();
    __name(createSecureAgent, "createSecureAgent");
    __name(read, "read");
    __name(trust, "trust");
  }
});

// src/platform/node.js
var node_exports = {};
__export(node_exports, {
  createHttp: () => createHttp2,
  readFile: () => readFile2,
  startDevCluster: () => startDevCluster2
});
function retire(agent) {
  agent.maxFreeSockets = 0;
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}
function send({ url, method, headers, body, signal, isUpgrade, isBackground }, agent, names) {
  return new Promise((resolve2, reject) => {
    const upgrade = isUpgrade ? upgradeHeaders() : void 0;
    const length = body === void 0 ? void 0 : { "content-length": Buffer.byteLength(body) };
    const outgoing = import_node_http.default.request(url, { method, agent, headers: { ...headers, ...length, ...upgrade } });
    let unsent = true;
    const fail2 = /* @__PURE__ */ __name((cause) => {
      const untrusted = Boolean(
        /** @type {TLSSocket | null} */
        outgoing.socket?.authorizationError
      );
      reject(Object.assign(new Error(messageOf(cause), { cause }), { unsent, untrusted }));
    }, "fail");
    outgoing.on("error", fail2);
    outgoing.on("socket", (socket) => {
      if (isBackground) return void socket.unref();
      unsent = socket.connecting;
      if (!unsent) return;
      const cancel = after(CONNECT_TIMEOUT, () => outgoing.destroy(new Error("connecting timed out")));
      outgoing.once("close", cancel);
      socket.once(url.startsWith("https:") ? "secureConnect" : "connect", () => {
        unsent = false;
        cancel();
      });
    });
    outgoing.on("response", (incoming) => {
      if (incoming.statusCode === 503 && names.isShared(outgoing.host)) outgoing.shouldKeepAlive = false;
      resolve2({ ...describe(incoming), body: incoming });
    });
    outgoing.on("upgrade", (incoming, connection, head) => {
      const socket = upgrade && acceptUpgrade(upgrade, incoming, connection, head);
      if (socket) return resolve2({ ...describe(incoming), body: [], socket });
      connection.destroy();
      fail2("the answer is not a WebSocket handshake");
    });
    const forget = onAbort(signal, () => {
      fail2(signal.reason);
      outgoing.destroy();
    });
    outgoing.once("close", forget);
    outgoing.end(body);
  });
}
function describe(incoming) {
  return {
    status: incoming.statusCode ?? 0,
    header: /* @__PURE__ */ __name((name) => incoming.headers[name]?.toString(), "header")
  };
}
var import_promises2, import_node_http, CONNECT_TIMEOUT, IDLE_TIMEOUT, AGENT_OPTIONS, readFile2, startDevCluster2, createHttp2;
var init_node = __esm({
  "src/platform/node.js"() {
    "use strict";
    import_promises2 = __toESM(require("node:fs/promises"), 1);
    import_node_http = __toESM(require("node:http"), 1);
    init_errors();
    init_time();
    init_names();
    init_websocket();
    CONNECT_TIMEOUT = 4e3;
    IDLE_TIMEOUT = 6e4;
    AGENT_OPTIONS = { keepAlive: true, timeout: IDLE_TIMEOUT };
    readFile2 = /* @__PURE__ */ __name((path2) => import_promises2.default.readFile(path2, "utf8"), "readFile");
    startDevCluster2 = /* @__PURE__ */ __name(async (dataDir) => (await Promise.resolve().then(() => (init_dev_cluster(), dev_cluster_exports))).start(dataDir), "startDevCluster");
    createHttp2 = /* @__PURE__ */ __name(async (ca) => {
      const names = new Names();
      const options = { ...AGENT_OPTIONS, lookup: names.lookup.bind(names) };
      let plain = new import_node_http.default.Agent(options);
      let secure;
      const exchange = /* @__PURE__ */ __name(async (request) => {
        if (!request.url.startsWith("https:")) return send(request, plain, names);
        if (!secure) {
          const { createSecureAgent: createSecureAgent2 } = await Promise.resolve().then(() => (init_tls(), tls_exports));
          secure ??= createSecureAgent2(ca, options);
        }
        return send(request, secure, names);
      }, "exchange");
      const close = /* @__PURE__ */ __name(() => {
        retire(plain);
        if (secure) retire(secure);
        plain = new import_node_http.default.Agent(options);
        secure = void 0;
      }, "close");
      return Object.assign(exchange, { close });
    }, "createHttp");
    __name(retire, "retire");
    __name(send, "send");
    __name(describe, "describe");
  }
});

// src/orchestrator/index.js
var index_exports = {};
__export(index_exports, {
  Client: () => Client,
  ComponentCoordinator: () => ComponentCoordinator,
  ComponentState: () => ComponentState,
  DevCluster: () => DevCluster,
  FunctionTest: () => FunctionTest,
  MessageType: () => MessageType,
  OrcError: () => OrcError,
  OrchestratorFactory: () => OrchestratorFactory,
  OrchestratorUtils: () => OrchestratorUtils,
  StateManager: () => StateManager,
  StateOperation: () => StateOperation,
  StateType: () => StateType,
  StepError: () => StepError,
  StepState: () => StepState,
  SystemOrchestrator: () => SystemOrchestrator,
  TaskError: () => TaskError,
  TaskPriority: () => TaskPriority,
  TaskScheduler: () => TaskScheduler,
  TaskState: () => TaskState,
  Worker: () => Worker,
  WorkflowManager: () => WorkflowManager,
  WorkflowState: () => WorkflowState,
  ask: () => ask,
  checkFunctions: () => checkFunctions,
  defineFunction: () => defineFunction,
  fetchValue: () => fetchValue,
  setVars: () => setVars,
  storeValue: () => storeValue,
  withFlow: () => withFlow
});
module.exports = __toCommonJS(index_exports);

// src/client/client.js
init_errors();

// src/client/address.js
init_errors();
function parseNodes(addresses) {
  const parts = String(addresses).split(",");
  const nodes = parts.map((part) => part.trim()).filter(Boolean);
  if (nodes.length === 0) throw usage("a client needs the address of at least one node");
  return nodes.map(parseNode);
}
__name(parseNodes, "parseNodes");
function parseNode(address) {
  if (address.includes("@")) throw usage("an address cannot have a user name or password: pass `token`");
  let url;
  try {
    url = new URL(address.includes("://") ? address : `http://${address}`);
  } catch (error) {
    throw usage(`${address} is not an address: write host:port or https://host:port`, error);
  }
  if (!/^https?:$/.test(url.protocol)) throw usage(`${address} is not an address: use http:// or https://`);
  if (url.search || url.hash) throw usage(`${address} is not an address: remove the part from ? or # on`);
  return url.origin + url.pathname.replace(/\/+$/, "");
}
__name(parseNode, "parseNode");
function mayReceiveToken(node) {
  const { protocol, hostname } = new URL(node);
  return protocol === "https:" || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}
__name(mayReceiveToken, "mayReceiveToken");
function path(literals, ...values) {
  return String.raw(literals, ...values.map(segment));
}
__name(path, "path");
function segment(value) {
  const isText = typeof value === "string" && !new RegExp("^\\.{0,2}$|\\p{Surrogate}", "u").test(value);
  if (isText || typeof value === "number") return encodeURIComponent(value);
  throw usage(`${JSON.stringify(value)} is not an id, name or key`);
}
__name(segment, "segment");
function writeQuery(query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== void 0 && String(value) !== "");
  if (given.length === 0) return "";
  return `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`;
}
__name(writeQuery, "writeQuery");

// src/client/polling.js
async function* listItems(transport, path2, { signal, ...filter }) {
  let cursor;
  do {
    const page = await transport.call("GET", path2, { query: { limit: 500, ...filter, cursor }, signal });
    yield* page.items;
    cursor = page.nextCursor;
  } while (cursor);
}
__name(listItems, "listItems");
async function* logLines(transport, path2, { signal, tail, ...filter }) {
  let position = tail === void 0 ? { limit: 5e3 } : { tail };
  for (; ; ) {
    const page = await transport.call("GET", path2, { query: { ...filter, ...position }, signal });
    yield* page.items;
    if (!page.more) return;
    position = { limit: 5e3, from: page.next };
  }
}
__name(logLines, "logLines");

// src/client/approvals.js
var Approvals = class {
  static {
    __name(this, "Approvals");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * @param {ReadOptions & { workflow?: string }} [options]
   * @returns {AsyncGenerator<Approval, void, void>}
   */
  list(options = {}) {
    return listItems(this.#transport, "/approvals", options);
  }
  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Approval>}
   */
  async get(id, options) {
    return this.#transport.call("GET", path`/approvals/${id}`, options);
  }
  /**
   * @param {string} id
   * @param {Decision & CallOptions} [decision]
   */
  async approve(id, decision) {
    await this.#decide(path`/approvals/${id}/approve`, decision);
  }
  /**
   * @param {string} id
   * @param {Decision & CallOptions} [decision]
   */
  async reject(id, decision) {
    await this.#decide(path`/approvals/${id}/reject`, decision);
  }
  /**
   * @param {string} route
   * @param {Decision & CallOptions} [decision]
   */
  #decide(route, { by, comment, data, digest, ...options } = {}) {
    return this.#transport.call("POST", route, { ...options, body: { by, comment, data, digest } });
  }
};

// src/client/components.js
init_errors();
init_time();

// src/client/slots.js
init_time();
var Slots = class {
  static {
    __name(this, "Slots");
  }
  #free;
  /** @type {Set<() => void>} */
  #waiting = /* @__PURE__ */ new Set();
  /** @param {number} count */
  constructor(count) {
    this.#free = count;
  }
  /**
   * @template Result
   * @param {() => Promise<Result>} job
   * @param {AbortSignal} [signal] Ends the wait for a slot.
   */
  async run(job, signal) {
    if (this.#free > 0) this.#free--;
    else await this.#wait(signal);
    try {
      return await job();
    } finally {
      const [next] = this.#waiting;
      if (this.#waiting.delete(next)) next();
      else this.#free++;
    }
  }
  /** @param {AbortSignal} [signal] */
  #wait(signal) {
    return new Promise((resolve2, reject) => {
      const admit = /* @__PURE__ */ __name(() => resolve2(forget()), "admit");
      this.#waiting.add(admit);
      const forget = onAbort(signal, () => {
        this.#waiting.delete(admit);
        reject(signal?.reason);
      });
    });
  }
};

// src/client/transport.js
init_errors();
init_json();

// src/platform/browser.js
var browser_exports = {};
__export(browser_exports, {
  createHttp: () => createHttp,
  readFile: () => readFile,
  startDevCluster: () => startDevCluster
});
init_errors();
var createHttp = /* @__PURE__ */ __name(async (ca) => {
  if (ca) throw usage("a web page cannot use `ca`: add the authority to the certificates of the browser");
  return async ({ url, method, headers, body, signal }) => {
    const content = (
      /** @type {BodyInit | undefined} */
      body
    );
    const response = await fetch(url, { method, headers, body: content, signal, redirect: "manual" });
    return {
      status: response.status,
      header: /* @__PURE__ */ __name((name) => response.headers.get(name) ?? void 0, "header"),
      body: response.body ? chunks(response.body) : []
    };
  };
}, "createHttp");
var readFile = /* @__PURE__ */ __name(async () => {
  throw usage("a web page cannot read files: pass `token`");
}, "readFile");
var startDevCluster = /* @__PURE__ */ __name(async () => {
  throw usage("a web page cannot start a cluster: pass `url`, such as http://127.0.0.1:7420");
}, "startDevCluster");
async function* chunks(stream) {
  const reader = stream.getReader();
  try {
    for (let read3 = await reader.read(); !read3.done; read3 = await reader.read()) yield read3.value;
  } finally {
    reader.cancel().catch(() => {
    });
  }
}
__name(chunks, "chunks");

// src/platform/index.js
var isNode = typeof process === "object" && typeof process.versions?.node === "string";
async function loadPlatform() {
  return isNode ? Promise.resolve().then(() => (init_node(), node_exports)) : browser_exports;
}
__name(loadPlatform, "loadPlatform");
function createAsyncStorage() {
  return isNode ? new (process.getBuiltinModule("node:async_hooks")).AsyncLocalStorage() : void 0;
}
__name(createAsyncStorage, "createAsyncStorage");
function environment(name) {
  return isNode && process.env[name]?.trim() || void 0;
}
__name(environment, "environment");
function onTermination(react) {
  if (!isNode) return () => {
  };
  const remove = /* @__PURE__ */ __name(() => void process.off("SIGTERM", listener).off("SIGINT", listener), "remove");
  const listener = /* @__PURE__ */ __name(() => {
    remove();
    react();
  }, "listener");
  process.on("SIGTERM", listener).on("SIGINT", listener);
  return remove;
}
__name(onTermination, "onTermination");
function randomId() {
  const words = crypto.getRandomValues(new Uint32Array(4));
  return Array.from(words, (word) => word.toString(16).padStart(8, "0")).join("");
}
__name(randomId, "randomId");

// src/client/transport.js
init_time();

// src/client/credential.js
init_errors();
var Credential = class {
  static {
    __name(this, "Credential");
  }
  /** @type {string | undefined} */
  #token;
  /** @type {string | undefined} */
  #file;
  /** @param {{ token?: string | null, tokenFile?: string }} options */
  constructor({ token, tokenFile }) {
    if (token === null) return;
    const text = token ?? (tokenFile ? void 0 : environment("ORC_TOKEN"));
    if (text !== void 0) this.#token = checked(text, token === void 0 ? "ORC_TOKEN" : "the token");
    else this.#file = tokenFile ?? environment("ORC_TOKEN_FILE");
  }
  async token() {
    if (this.#file) this.#token ??= await read2(this.#file);
    return this.#token;
  }
  /**
   * Reads the file again after a node has refused a token.
   * @param {string} refused
   * @returns {Promise<boolean>} Whether there is another token to try.
   */
  async renew(refused) {
    if (this.#file) this.#token = await read2(this.#file).catch(() => this.#token);
    return this.#token !== refused;
  }
};
async function read2(file) {
  if (/^orc._\w{48}/.test(file)) throw usage("the path of the token file looks like a token: pass `token`");
  const platform = await loadPlatform();
  const text = await platform.readFile(file).catch((error) => {
    throw usage(`the token file ${file} cannot be read: ${messageOf(error)}`, error);
  });
  return checked(text, `the token file ${file}`);
}
__name(read2, "read");
function checked(text, origin) {
  const token = text.trim();
  if (token === "") throw usage(`${origin} is empty: \`orc token create\` makes a token`);
  if (/^[!-~]{1,4096}$/.test(token)) return token;
  throw usage(`${origin} is malformed: a token is one word of ASCII characters, such as orct_\u2026`);
}
__name(checked, "checked");

// src/client/leader.js
init_time();
var SEARCH_TIMEOUT = 500;
var PAUSE_MIN = 1e3;
var PAUSE_MAX = 3e4;
var LeaderFinder = class {
  static {
    __name(this, "LeaderFinder");
  }
  #nodes;
  #connections;
  #onFound;
  /** The leader that followers report, and the number of searches that these reports have started. */
  #reported = { name: "", searchCount: 0 };
  #searchedAt = Number.NEGATIVE_INFINITY;
  /** @type {Promise<unknown>} */
  #latest = Promise.resolve();
  /** The search that has not begun yet. @type {{ awaited: Set<number>, result: Promise<SearchResult> } | undefined} */
  #queued;
  /**
   * @param {string[]} nodes
   * @param {() => Promise<Http>} connections
   * @param {(position: number) => void} onFound
   */
  constructor(nodes, connections, onFound) {
    this.#nodes = nodes;
    this.#connections = connections;
    this.#onFound = onFound;
  }
  /**
   * Starts a search in the background if the answer is from a follower. The pauses grow, because the leader
   * may have none of the client's addresses.
   * @param {HttpResponse} response
   */
  notice(response) {
    const name = response.header("orc-leader");
    if (!name || name === response.header("orc-node")) return;
    if (name !== this.#reported.name) this.#reported = { name, searchCount: 0 };
    const pause = Math.min(PAUSE_MIN * 2 ** Math.max(this.#reported.searchCount - 1, 0), PAUSE_MAX);
    if (performance.now() < this.#searchedAt + pause) return;
    this.#searchedAt = performance.now();
    this.#reported.searchCount++;
    this.#enqueue();
  }
  /**
   * Searches and waits for the result. Never rejects.
   * @param {AbortSignal} signal Ends the wait.
   * @param {number} [awaited] A position whose answer is needed even if the leader answers first.
   * @returns {Promise<SearchResult>}
   */
  async find(signal, awaited) {
    const search = this.#enqueue();
    if (awaited !== void 0) search.awaited.add(awaited);
    const limit = new TimeLimit(4 * SEARCH_TIMEOUT, signal);
    const abandoned = new Promise((resolve2) => onAbort(limit.signal, () => resolve2({ unready: /* @__PURE__ */ new Set() })));
    return Promise.race([search.result, abandoned]).finally(() => limit.release());
  }
  /** A running search is not joined, because its answers may be older than the reason for this one. */
  #enqueue() {
    if (this.#queued) return this.#queued;
    const awaited = (
      /** @type {Set<number>} */
      /* @__PURE__ */ new Set()
    );
    const result = this.#latest.then(() => {
      this.#queued = void 0;
      return this.#search(awaited);
    });
    this.#latest = result;
    this.#queued = { awaited, result };
    return this.#queued;
  }
  /**
   * @param {Set<number>} awaited
   * @returns {Promise<SearchResult>}
   */
  async #search(awaited) {
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(), SEARCH_TIMEOUT).unref();
    const result = { unready: /* @__PURE__ */ new Set() };
    const probes = this.#nodes.map(async (node, position) => {
      const ready = await this.#probe(node, controller.signal);
      if (awaited.delete(position) && !ready) result.unready.add(position);
      const name = ready?.header("orc-node");
      if (!result.leader && name && name === ready?.header("orc-leader")) {
        result.leader = { position, name };
        this.#onFound(position);
      }
      if (result.leader && awaited.size === 0) controller.abort();
    });
    await Promise.all(probes);
    clearTimeout(timer);
    return result;
  }
  /**
   * Returns the answer of a node that is ready.
   * @param {string} node
   * @param {AbortSignal} signal
   */
  async #probe(node, signal) {
    try {
      const http2 = await this.#connections();
      const request = { method: "GET", url: `${node}/readyz`, headers: {}, signal, isBackground: true };
      const response = await http2(request);
      for await (const _ of response.body) ;
      return response.status === 200 ? response : void 0;
    } catch {
      return void 0;
    }
  }
};

// src/client/response.js
init_errors();
var decoder = new TextDecoder();
async function readBytes(response, onProgress) {
  const chunks2 = [];
  for await (const chunk of response.body) {
    chunks2.push(chunk);
    onProgress?.();
  }
  if (chunks2.length === 1) return chunks2[0];
  const bytes = new Uint8Array(chunks2.reduce((sum, chunk) => sum + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks2) {
    bytes.set(chunk, offset);
    offset += chunk.length;
  }
  return bytes;
}
__name(readBytes, "readBytes");
function decodeBody(response, bytes) {
  const type = response.header("content-type") ?? "";
  if (bytes.length === 0 && type === "") return void 0;
  if (type.startsWith("text/html")) throw notFromNode("a web page");
  if (/^application\/([\w.-]+\+)?json/.test(type)) return parseJson(decoder.decode(bytes));
  return /^text\/|ndjson|yaml|pem/.test(type) ? decoder.decode(bytes) : bytes;
}
__name(decodeBody, "decodeBody");
function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw notFromNode("invalid JSON", error);
  }
}
__name(parseJson, "parseJson");
function notFromNode(content, cause) {
  const hint = "check that the address is that of a node";
  return new OrcError("DECODE", `the answer is ${content}`, { hint, cause });
}
__name(notFromNode, "notFromNode");
function refusal(status, bytes, hint) {
  const text = decoder.decode(bytes);
  const problem = parseProblem(text) ?? {
    code: `HTTP_${status}`,
    detail: summary(text) || `status ${status}`
  };
  return problemError({ ...problem, status, hint: hint ?? problem.hint });
}
__name(refusal, "refusal");
function problemError({ code, detail, title, status, hint, requestId, retryable, executed, errors }) {
  const isTransient = [429, 502, 503, 504].includes(status) && code !== "COMPONENT_TIMEOUT";
  const mayPass = isTransient || retryable === true && status !== 401 && status !== 403;
  const fields = { status, hint, requestId, retryable: mayPass, executed, errors };
  return new OrcError(code, detail || title || code, fields);
}
__name(problemError, "problemError");
function unreachable(node, cause, rejection) {
  const executed = cause?.unsent ? false : void 0;
  const hint = rejection ? "pass the cluster's certificate authority in `ca` or ORC_CA" : "check the address, and that the node is running";
  let detail = `${node} did not answer: ${messageOf(cause)}`;
  if (rejection && rejection.cause !== cause)
    detail += `; the certificate of ${rejection.node} was rejected: ${messageOf(rejection.cause)}`;
  return new OrcError("UNREACHABLE", detail, { retryable: true, executed, hint, cause });
}
__name(unreachable, "unreachable");
function parseProblem(text) {
  try {
    const problem = JSON.parse(text);
    return typeof problem.code === "string" && problem.code ? problem : void 0;
  } catch {
    return void 0;
  }
}
__name(parseProblem, "parseProblem");
function summary(text) {
  const heading = /<(?:title|h1)>([^<]*)/.exec(text)?.[1] ?? text;
  return heading.replace(/\s+/g, " ").trim().slice(0, 200);
}
__name(summary, "summary");
function unknownOutcome(error, idempotencyKey) {
  const how = idempotencyKey ? `repeat it only with the idempotency key ${idempotencyKey}` : "check that before you repeat it";
  const hint = [error.hint, `the call may have taken effect: ${how}`].filter(Boolean).join("; ");
  return new OrcError(error.code, error.detail, { ...error, cause: error.cause, hint, idempotencyKey });
}
__name(unknownOutcome, "unknownOutcome");

// src/client/waits.js
init_errors();
init_time();

// src/client/wait-reports.js
init_time();
var FIRST_REPORT = 1e3;
var FAILURE_PAUSE = 1e4;
var reporters = createAsyncStorage();
var WaitReporter = class {
  static {
    __name(this, "WaitReporter");
  }
  #post;
  /** Oldest first. @type {Set<{ id: string }>} */
  #waits = /* @__PURE__ */ new Set();
  /** Set while a report is due or on its way. @type {(() => void) | undefined} */
  #cancel;
  /** @param {(id: string) => Promise<{ againAfter: number }>} post */
  constructor(post) {
    this.#post = post;
  }
  /** @param {string} id */
  begin(id) {
    const wait = { id };
    this.#waits.add(wait);
    if (!this.#cancel) this.#reportAfter(FIRST_REPORT);
    return () => {
      this.#waits.delete(wait);
      if (this.#waits.size > 0) return;
      this.#cancel?.();
      this.#cancel = void 0;
    };
  }
  /** @param {number} delay */
  #reportAfter(delay) {
    const cancel = after(delay, async () => {
      const [{ id }] = this.#waits;
      const { againAfter } = await this.#post(id).catch(() => ({ againAfter: FAILURE_PAUSE }));
      if (this.#cancel === cancel) this.#reportAfter(againAfter);
    });
    this.#cancel = cancel;
  }
};
function withWaitReports(post, handler) {
  return reporters ? reporters.run(new WaitReporter(post), handler) : handler();
}
__name(withWaitReports, "withWaitReports");
function beginWait(id) {
  return reporters?.getStore()?.begin(id);
}
__name(beginWait, "beginWait");

// src/client/waits.js
var END_STATUSES = ["completed", "failed", "cancelled", "timed_out"];
var LONG_POLL_MAX = 2e4;
var LONG_POLLS_MAX = isNode ? 4 : 1;
var READS_MAX = 6;
var IDS_MAX = 1e4;
var HOLD = { long: 5e3, short: 100 };
var PAUSE_PER_ID = 0.02;
var FALLBACK_PAUSE = 500;
var Waits = class {
  static {
    __name(this, "Waits");
  }
  #transport;
  #count = 0;
  #longPollCount = 0;
  #reads = new Slots(READS_MAX);
  /** The functions that wake the waits without a long poll, by id. @type {Map<string, Set<() => void>>} */
  #parked = /* @__PURE__ */ new Map();
  /** The ids in the call of the long lane. @type {Set<string>} */
  #held = /* @__PURE__ */ new Set();
  /** The lanes that are running. @type {Map<keyof typeof HOLD, AbortController>} */
  #lanes = /* @__PURE__ */ new Map();
  /** The error of the last call, if that call found no working node. @type {OrcError | undefined} */
  #outage;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * Returns the run or task at `path` once it has ended.
   * @param {string} id
   * @param {string} path
   * @param {WaitOptions} options
   */
  async untilEnd(id, path2, { timeout = Number.POSITIVE_INFINITY, signal }) {
    checkTimeout(timeout);
    const deadline = performance.now() + timeout;
    this.#count++;
    const endWait = beginWait(id);
    try {
      for (; ; ) {
        const view = await this.#next(id, `${path2}/wait`, Math.max(deadline - performance.now(), 0), signal);
        if (END_STATUSES.includes(view.status)) return view;
        if (performance.now() >= deadline) {
          const detail = `${view.id} is still ${view.status} after ${timeout} ms`;
          throw new OrcError("DEADLINE_EXCEEDED", detail, { retryable: true, hint: view.waitingFor?.detail });
        }
        await sleep(backoff(1), signal);
      }
    } finally {
      endWait?.();
      if (--this.#count === 0) this.#stopLanes();
    }
  }
  /**
   * Reads the run or task when it may have ended, or when the time is over.
   * @param {string} id
   * @param {string} target
   * @param {number} remaining
   * @param {AbortSignal} [signal]
   */
  async #next(id, target, remaining, signal) {
    signal?.throwIfAborted();
    const read3 = /* @__PURE__ */ __name((wait) => this.#transport.call("GET", target, { query: { timeout: wait }, wait, signal }), "read");
    if (this.#longPollCount < LONG_POLLS_MAX) {
      this.#longPollCount++;
      return read3(Math.ceil(Math.min(remaining, LONG_POLL_MAX))).finally(() => this.#longPollCount--);
    }
    const known = this.#outage;
    await this.#park(String(id), remaining, signal);
    signal?.throwIfAborted();
    return this.#reads.run(async () => {
      if (this.#outage && this.#outage !== known) throw this.#outage;
      return this.#record(read3(0));
    }, signal);
  }
  /**
   * @param {string} id
   * @param {number} remaining
   * @param {AbortSignal} [signal] Has not aborted yet.
   */
  #park(id, remaining, signal) {
    return new Promise((resolve2) => {
      const waits = this.#parked.get(id) ?? /* @__PURE__ */ new Set();
      const wake = /* @__PURE__ */ __name(() => {
        cancelTimer();
        forget();
        waits.delete(wake);
        if (waits.size === 0) this.#parked.delete(id);
        resolve2(void 0);
      }, "wake");
      const cancelTimer = after(remaining, wake);
      const forget = onAbort(signal, wake);
      this.#parked.set(id, waits.add(wake));
      this.#runLane("long");
      this.#runLane("short");
    });
  }
  /** @param {keyof typeof HOLD} lane */
  async #runLane(lane) {
    if (this.#lanes.has(lane)) return;
    const life = new AbortController();
    this.#lanes.set(lane, life);
    await Promise.resolve();
    while (!life.signal.aborted) {
      const all = [...this.#parked.keys()];
      const ids = lane === "long" ? all.slice(0, IDS_MAX) : all.filter((id) => !this.#held.has(id));
      if (lane === "long") this.#held = new Set(ids);
      if (ids.length === 0) return void this.#lanes.delete(lane);
      while (ids.length > 0) await this.#poll(ids.splice(0, IDS_MAX), HOLD[lane], life.signal);
    }
  }
  /**
   * @param {string[]} ids
   * @param {number} wait
   * @param {AbortSignal} signal
   */
  async #poll(ids, wait, signal) {
    const sentAt = performance.now();
    try {
      const request = { body: { ids }, query: { timeout: wait }, wait, signal };
      const { ready } = await this.#record(this.#transport.call("POST", "/wait", request));
      this.#wake(ready);
      const isEarly = ready.length === 0 && performance.now() < sentAt + wait;
      const pause = ids.length * PAUSE_PER_ID + (isEarly ? backoff(1) : 0);
      if (pause >= 1) await sleep(pause, signal);
    } catch {
      await sleep(FALLBACK_PAUSE, signal);
      this.#wake(ids);
    }
  }
  /** @param {string[]} ids */
  #wake(ids) {
    for (const id of ids) for (const wake of this.#parked.get(id) ?? []) wake();
  }
  /** @param {Promise<any>} call */
  async #record(call) {
    try {
      const answer = await call;
      this.#outage = void 0;
      return answer;
    } catch (error) {
      if (error instanceof OrcError) this.#outage = error.retryable ? error : void 0;
      throw error;
    }
  }
  #stopLanes() {
    for (const life of this.#lanes.values()) life.abort();
    this.#lanes.clear();
    this.#held.clear();
  }
};

// src/client/transport.js
var READING_ROUTES = /^\/(wait|workflows\/validate)$/;
var KEYLESS_ROUTES = /^\/(access\/(tokens|invites|key\/rotate)|cluster\/transfer-leadership)$/;
var CALLS_MAX = 64;
var RETRY_AFTER_MAX = 1e3;
var WITHHELD = "the token was not sent, because http:// to another machine is not encrypted: use https://";
var Transport = class _Transport {
  static {
    __name(this, "Transport");
  }
  #options;
  #credential;
  #tokenReceivers;
  #slots = new Slots(CALLS_MAX);
  #hasAnswer = false;
  #preference = { position: 0 };
  /** The nodes whose last failure was a rejected certificate. @type {Set<string>} */
  #untrusted = /* @__PURE__ */ new Set();
  /** The last rejected certificate, until its node answers. @type {{ node: string, cause: unknown } | undefined} */
  #rejection;
  /** @type {Promise<Http> | undefined} */
  #http;
  /** @param {ClientOptions} options */
  constructor(options) {
    this.nodes = parseNodes(options.url ?? environment("ORC_ADDR") ?? "127.0.0.1:7420");
    this.timeout = positive("timeout", options.timeout ?? 3e4);
    this.attemptTimeout = positive("attemptTimeout", options.attemptTimeout ?? 5e3);
    this.writtenIndex = 0;
    this.cluster = void 0;
    this.waits = new Waits(this);
    this.#options = { ...options, url: this.nodes, ca: options.ca ?? environment("ORC_CA") };
    this.#credential = new Credential(options);
    this.#tokenReceivers = new Set(this.nodes.filter(mayReceiveToken));
    const followsLeader = isNode && this.nodes.length > 1 && (options.followLeader ?? true);
    const prefer = /* @__PURE__ */ __name((position) => this.#prefer(position), "prefer");
    this.finder = followsLeader ? new LeaderFinder(this.nodes, () => this.#connections(), prefer) : void 0;
  }
  /** The position of the node that is tried first. */
  get preferred() {
    return this.#preference.position;
  }
  /**
   * A transport with the same nodes and connections, but another token.
   * @param {string} token
   */
  withToken(token) {
    const other = new _Transport({ ...this.#options, token });
    other.#http = this.#connections();
    other.finder = this.finder;
    other.#preference = this.finder ? this.#preference : { ...this.#preference };
    other.writtenIndex = this.writtenIndex;
    return other;
  }
  async close() {
    const http2 = await this.#http?.catch(() => void 0);
    http2?.close?.();
  }
  /** @param {number} position Wraps around after the last node. */
  node(position) {
    return this.nodes[position % this.nodes.length];
  }
  /**
   * @param {string} method
   * @param {string} path Relative to `/api/v1`.
   * @param {RequestOptions} [options]
   * @returns {Promise<any>}
   */
  async call(method, path2, options = {}) {
    const { signal, once: once2, wait = 0 } = options;
    const request = this.#prepare(method, path2, options);
    const deadline = performance.now() + this.timeout + wait;
    let mayHaveExecuted = false;
    for (let position = this.preferred, failures = 1; ; position++, failures++) {
      signal?.throwIfAborted();
      const attempt = /* @__PURE__ */ __name(() => this.#attempt(position, request, { deadline, wait, signal }), "attempt");
      const outcome = await (wait > 0 ? attempt() : this.#slots.run(attempt, signal));
      if (!outcome.error) {
        if (failures > 1 || !this.finder) this.#prefer(position);
        return outcome.value;
      }
      signal?.throwIfAborted();
      const { error, retryAfter } = outcome;
      mayHaveExecuted ||= error.executed !== false;
      if (mayHaveExecuted) error.executed = void 0;
      if (error.retryable && this.preferred === position % this.nodes.length) this.#prefer(position + 1);
      const pause = retryAfter ?? backoff(failures, this.nodes.length);
      if (!error.retryable || once2 && mayHaveExecuted || performance.now() + pause >= deadline) {
        const mayHaveWritten = mayHaveExecuted && method !== "GET" && !READING_ROUTES.test(path2);
        const key = once2 || KEYLESS_ROUTES.test(path2) ? void 0 : request.headers?.["idempotency-key"];
        throw mayHaveWritten ? unknownOutcome(error, key) : error;
      }
      if (pause > 0) await sleep(pause, signal);
    }
  }
  /**
   * Sends one request to one node, and returns a successful response before its body has arrived.
   * @param {number} position
   * @param {Request} request
   * @param {AbortSignal} signal
   * @throws {OrcError}
   */
  async open(position, request, signal) {
    const { response, error } = await this.#exchange(this.node(position), request, signal);
    if (error) throw error;
    return response;
  }
  /** @param {number} position */
  #prefer(position) {
    this.#preference.position = position % this.nodes.length;
  }
  /**
   * @param {string} method
   * @param {string} path
   * @param {RequestOptions} options
   * @returns {Request}
   */
  #prepare(method, path2, { query, body, headers: given = {}, idempotencyKey }) {
    const headers = Object.fromEntries(
      Object.entries(given).map(([name, text]) => [name.toLowerCase(), text])
    );
    if (method !== "GET") headers["idempotency-key"] ??= idempotencyKey ?? randomId();
    else if (this.writtenIndex > 0) headers["orc-min-index"] ??= String(this.writtenIndex);
    for (const [name, value] of Object.entries(headers)) {
      if (!/^[\w-]+$/.test(name) || !/^[ -~]*$/.test(value)) {
        throw usage(`the header ${name} cannot be sent: use only printable ASCII characters`);
      }
    }
    const isEncoded = "content-type" in headers && (typeof body === "string" || body instanceof Uint8Array);
    if (body !== void 0) headers["content-type"] ??= "application/json";
    const target = `/api/v1${path2}${writeQuery(query)}`;
    return { method, target, headers, body: isEncoded ? body : toJson(body) };
  }
  /**
   * @param {number} position
   * @param {Request} request
   * @param {{ deadline: number, wait: number, signal?: AbortSignal }} limits
   * @returns {Promise<{ value?: any, error?: OrcError, retryAfter?: number }>}
   */
  async #attempt(position, request, { deadline, wait, signal }) {
    const allowed = /* @__PURE__ */ __name((time) => Math.min(time, deadline - performance.now()), "allowed");
    const limit = new TimeLimit(allowed(this.attemptTimeout + wait), signal);
    const node = this.node(position);
    try {
      const { response, error } = await this.#exchange(node, request, limit.signal);
      if (error) {
        const seconds = Number(response.header("retry-after"));
        return { error, retryAfter: seconds > 0 ? Math.min(seconds * 1e3, RETRY_AFTER_MAX) : void 0 };
      }
      const bytes = await readBytes(response, () => limit.restart(allowed(this.attemptTimeout)));
      const index = Number(response.header("orc-index"));
      if (request.method !== "GET" && index > this.writtenIndex) this.writtenIndex = index;
      return { value: decodeBody(response, bytes) };
    } catch (error) {
      return { error: error instanceof OrcError ? error : unreachable(node, error) };
    } finally {
      limit.release();
    }
  }
  /**
   * Sends a request with the token. After a 401, it is repeated once if the token file has changed.
   * @param {string} node
   * @param {Request} request
   * @param {AbortSignal} signal
   */
  async #exchange(node, request, signal) {
    const http2 = await this.#connections();
    const isTrusted = this.#tokenReceivers.has(node);
    for (let isRepeated = false; ; isRepeated = true) {
      const token = await this.#credential.token();
      const headers = token && isTrusted ? { ...request.headers, authorization: `Bearer ${token}` } : request.headers;
      try {
        const response = await http2({ ...request, url: node + request.target, headers, signal });
        const { status } = response;
        this.#hasAnswer = true;
        this.cluster = response.header("orc-cluster") ?? this.cluster;
        if (this.#rejection?.node === node) this.#rejection = void 0;
        if (!request.isUpgrade) this.finder?.notice(response);
        if (response.socket || status >= 200 && status < 300) return { response };
        const bytes = await readBytes(response);
        if (status !== 401 || !token) return { response, error: refusal(status, bytes) };
        if (!isTrusted) return { response, error: refusal(status, bytes, WITHHELD) };
        if (isRepeated || !await this.#credential.renew(token))
          return { response, error: refusal(status, bytes) };
      } catch (error) {
        throw error instanceof OrcError ? error : this.#noAnswer(node, error);
      }
    }
  }
  /**
   * A client that has never had an answer and trusts no node has wrong settings, so waiting cannot help.
   * @param {string} node
   * @param {any} cause
   */
  #noAnswer(node, cause) {
    if (cause?.untrusted) {
      this.#untrusted.add(node);
      this.#rejection = { node, cause };
    } else this.#untrusted.delete(node);
    const error = unreachable(node, cause, this.#rejection);
    error.retryable = this.#hasAnswer || !this.nodes.every((other) => this.#untrusted.has(other));
    return error;
  }
  #connections() {
    this.#http ??= loadPlatform().then((platform) => platform.createHttp(this.#options.ca));
    return this.#http;
  }
};
function toJson(body) {
  try {
    return writeJson(body);
  } catch (error) {
    throw usage(`the request has no JSON form: ${messageOf(error)}`, error);
  }
}
__name(toJson, "toJson");
function positive(name, value) {
  if (typeof value === "number" && value > 0) return value;
  throw usage(`\`${name}\` is ${value}, but must be a positive number of milliseconds`);
}
__name(positive, "positive");

// src/client/components.js
var MESSAGES_MAX = 256;
var Components = class {
  static {
    __name(this, "Components");
  }
  #transport;
  #slots = new Slots(MESSAGES_MAX);
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Component>}
   */
  async get(id, options) {
    return this.#transport.call("GET", path`/components/${id}`, options);
  }
  /**
   * @param {{ capability?: string, type?: string, status?: string[] } & ReadOptions} [filter]
   * @returns {Promise<Component[]>}
   */
  async list({ signal, ...query } = {}) {
    return (await this.#transport.call("GET", "/components", { query, signal })).items;
  }
  /**
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async deregister(id, options) {
    await this.#transport.call("DELETE", path`/components/${id}`, options);
  }
  /**
   * Sends a message, which arrives at most once. Throws if the reply is an error.
   * @param {string} id
   * @param {string} type
   * @param {unknown} [payload]
   * @param {SendOptions} [options]
   * @returns {Promise<any>} The payload of the reply.
   */
  async send(id, type, payload, options) {
    const { error, ...reply } = await this.#ask(path`/components/${id}/messages`, { type, payload }, options);
    if (error) throw new OrcError(error.code, error.message, { componentId: id, retryable: error.retryable });
    return reply.payload ?? null;
  }
  /**
   * Sends a message to all connected components, and returns one reply for each.
   * @param {string} type
   * @param {unknown} [payload]
   * @param {SendOptions} [options]
   * @returns {Promise<Reply[]>}
   */
  async broadcast(type, payload, options) {
    return (await this.#ask("/components/broadcast", { type, payload }, options)).responses;
  }
  /**
   * Stores a message until the component has handled it. There is no reply.
   * @param {string} id
   * @param {string} type
   * @param {unknown} [payload]
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the message.
   */
  async sendDurable(id, type, payload, options) {
    const request = { ...options, body: { type, payload, durable: true } };
    return (await this.#transport.call("POST", path`/components/${id}/messages`, request)).messageId;
  }
  /**
   * @param {string} target
   * @param {object} body
   * @param {SendOptions} [options]
   */
  #ask(target, body, { timeout = 3e4, signal } = {}) {
    checkTimeout(timeout);
    signal?.throwIfAborted();
    const encoded = { body: toJson(body), headers: { "content-type": "application/json" } };
    const request = { ...encoded, query: { timeout }, wait: timeout, once: true, signal };
    return this.#slots.run(() => this.#transport.call("POST", target, request), signal);
  }
};

// src/client/stream.js
init_errors();
init_time();
var SILENCE_MAX = 45e3;
var REOPEN = "read the current state again, then open a new stream";
async function* followEvents(transport, target, since, signal, cluster) {
  let last = since;
  for await (const { id, event, data } of messages(transport, target, () => last, signal, cluster)) {
    if (event === "reset") {
      const { firstSeq } = parseJson(data);
      throw new OrcError("EVENTS_COMPACTED", `events before ${firstSeq} are no longer kept`, {
        firstSeq,
        hint: REOPEN
      });
    }
    if (!(Number(id) > last)) continue;
    last = Number(id);
    if (data !== "") yield parseJson(data);
  }
}
__name(followEvents, "followEvents");
async function startOfStream(transport, target, signal) {
  const limit = new TimeLimit(transport.timeout, signal);
  try {
    for await (const { id } of messages(transport, target, () => void 0, limit.signal)) {
      if (id !== "") return Number(id);
    }
  } finally {
    limit.release();
  }
  signal?.throwIfAborted();
  throw new OrcError("UNREACHABLE", "no node opened the stream in time", {
    retryable: true,
    executed: false
  });
}
__name(startOfStream, "startOfStream");
async function* messages(transport, target, lastSeq, signal, cluster) {
  let expected = cluster;
  for (let position = transport.preferred, failures = 1; !signal?.aborted; position++, failures++) {
    const limit = new TimeLimit(transport.attemptTimeout, signal);
    try {
      const headers = lastSeq() === void 0 ? {} : { "last-event-id": String(lastSeq()) };
      const request = { method: "GET", target: `/api/v1${target}`, headers };
      const response = await transport.open(position, request, limit.signal);
      const isStream = response.header("content-type")?.startsWith("text/event-stream");
      const answering = response.header("orc-cluster") ?? expected;
      expected ??= answering;
      const parser = new StreamParser();
      for await (const chunk of response.body) {
        if (!isStream) throw notFromNode("not an event stream");
        if (answering !== expected) throw clusterReplaced();
        limit.restart(Number.POSITIVE_INFINITY);
        for (const message of parser.push(chunk)) {
          if (signal?.aborted) return;
          failures = 1;
          yield message;
        }
        limit.restart(SILENCE_MAX);
      }
    } catch (error) {
      if (error instanceof OrcError && !error.retryable && (error.status ?? 0) < 500) throw error;
    } finally {
      limit.release();
    }
    await sleep(backoff(failures, transport.nodes.length), signal);
  }
}
__name(messages, "messages");
function clusterReplaced() {
  const detail = "the stream cannot resume, because its cluster was replaced or restored from a backup";
  return new OrcError("CLUSTER_REPLACED", detail, { hint: REOPEN });
}
__name(clusterReplaced, "clusterReplaced");
var StreamParser = class {
  static {
    __name(this, "StreamParser");
  }
  #decoder = new TextDecoder();
  #partialLine = "";
  #id = "";
  #event = "";
  /** @type {string[]} */
  #data = [];
  /**
   * @param {Uint8Array} chunk
   * @returns {StreamMessage[]} The messages that this chunk completes.
   */
  push(chunk) {
    const lines = this.#decoder.decode(chunk, { stream: true }).split("\n");
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? "";
    return lines.flatMap((line) => this.#read(line.endsWith("\r") ? line.slice(0, -1) : line));
  }
  /** @param {string} line */
  #read(line) {
    if (line === "") {
      const message = { id: this.#id, event: this.#event, data: this.#data.splice(0).join("\n") };
      this.#id = this.#event = "";
      return message.id || message.data ? [message] : [];
    }
    const [start2, field] = /^(id|event|data): ?/.exec(line) ?? [""];
    const value = line.slice(start2.length);
    if (field === "id") this.#id = value;
    if (field === "event") this.#event = value;
    if (field === "data") this.#data.push(value);
    return [];
  }
};

// src/client/events.js
var Events = class {
  static {
    __name(this, "Events");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * Opens a stream. Without `since`, it has the events that follow this call. The stream ends when the signal
   * aborts, and throws `EVENTS_COMPACTED` or `CLUSTER_REPLACED` rather than skip events.
   * @param {EventFilter & ReadOptions} [filter]
   * @returns {Promise<AsyncGenerator<ClusterEvent, void, void>>}
   */
  async stream({ since, signal, ...filter } = {}) {
    const start2 = since ?? (await this.page({ run: filter.run, limit: 1, signal })).lastSeq;
    const cluster = start2 === since ? void 0 : this.#transport.cluster;
    return followEvents(this.#transport, `/events/stream${writeQuery(filter)}`, start2, signal, cluster);
  }
  /**
   * Reads stored events, oldest first. `lastSeq` is the newest event of the cluster.
   * @param {EventFilter & { limit?: number } & ReadOptions} [filter]
   * @returns {Promise<{ items: ClusterEvent[], firstSeq: number, lastSeq: number }>}
   */
  async page({ signal, ...query } = {}) {
    return this.#transport.call("GET", "/events", { query, signal });
  }
  /**
   * Records an event of your own, which can trigger workflows.
   * @param {string} type
   * @param {unknown} [data]
   * @param {CallOptions} [options]
   */
  async post(type, data, options) {
    await this.#transport.call("POST", "/events", { ...options, body: { type, data } });
  }
};

// src/client/repos.js
var HOST_WAIT = 12e4;
var Repos = class {
  static {
    __name(this, "Repos");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * Connects a repository, and runs its default branch.
   * @param {string} url
   * @param {NewRepository & HostAccess & CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async add(url, { signal, idempotencyKey, ...fields } = {}) {
    return this.#askHost("POST", "/repos", { signal, idempotencyKey, body: { url, ...fields } });
  }
  /**
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<Repository, void, void>}
   */
  list(options = {}) {
    return listItems(this.#transport, "/repos", options);
  }
  /**
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<Repository>}
   */
  async get(name, options) {
    return this.#transport.call("GET", path`/repos/${name}`, options);
  }
  /**
   * Changes the given settings, and keeps the others.
   * @param {string} name
   * @param {RepositorySettings & CallOptions} settings
   * @returns {Promise<Repository>}
   */
  async set(name, { signal, idempotencyKey, ...body }) {
    return this.#askHost("PATCH", path`/repos/${name}`, { signal, idempotencyKey, body });
  }
  /**
   * Runs the files that a push would start, or one file. Inputs that do not fit it are refused.
   * @param {string} name
   * @param {ManualRun & CallOptions} [options]
   * @returns {Promise<Delivery>}
   */
  async run(name, { signal, idempotencyKey, inputs, ...fields } = {}) {
    const texts = Object.entries(inputs ?? {}).filter(([, value]) => value != null).map(([key, value]) => [key, typeof value === "string" ? value : JSON.stringify(value)]);
    const body = { ...fields, inputs: texts.length > 0 ? Object.fromEntries(texts) : void 0 };
    return this.#askHost("POST", path`/repos/${name}/runs`, { signal, idempotencyKey, body });
  }
  /**
   * The workflow files of a branch or tag, or else of the default branch.
   * @param {string} name
   * @param {ReadOptions & { ref?: string }} [options]
   * @returns {Promise<RepositoryFile[]>}
   */
  async files(name, { signal, ...query } = {}) {
    return (await this.#askHost("GET", path`/repos/${name}/files`, { signal, query })).items;
  }
  /**
   * The verdicts of the open pull requests, and then those of the branches.
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<Verdict, void, void>}
   */
  verdicts(name, options = {}) {
    return listItems(this.#transport, path`/repos/${name}/verdicts`, options);
  }
  /**
   * The last 50 deliveries, newest first.
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<Delivery[]>}
   */
  async deliveries(name, options) {
    return (await this.#transport.call("GET", path`/repos/${name}/deliveries`, options)).items;
  }
  /**
   * The work of agents, newest first. `plan` selects an issue of `repo` and the tasks of its plan.
   * @param {AgentScope & { plan?: number, needsPerson?: boolean } & ReadOptions} [filter]
   * @returns {AsyncGenerator<AgentWork, void, void>}
   */
  agentWork(filter = {}) {
    return listItems(this.#transport, "/agent-work", filter);
  }
  /**
   * The merges, the cost and the waste of agents.
   * @param {AgentScope & ReadOptions} [options]
   * @returns {Promise<AgentFigures>}
   */
  async agentFigures({ signal, ...query } = {}) {
    return this.#transport.call("GET", "/agent-work/figures", { signal, query });
  }
  /**
   * Checks or replaces the token, and creates and tests the hook again.
   * @param {string} name
   * @param {HostAccess & CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async repair(name, { signal, idempotencyKey, ...body } = {}) {
    return this.#askHost("POST", path`/repos/${name}/repair`, { signal, idempotencyKey, body });
  }
  /**
   * Checks that the files of the default branch can run. `status` is the worst of `ok`, `warning` and `error`.
   * @param {string} name
   * @param {{ createLabels?: boolean } & CallOptions} [options]
   * @returns {Promise<{ status: string, checks: RepositoryCheck[] }>}
   */
  async check(name, { signal, idempotencyKey, ...body } = {}) {
    return this.#askHost("POST", path`/repos/${name}/check`, { signal, idempotencyKey, body });
  }
  /**
   * Cancels the repository's runs, and deletes its hook, secrets and environments.
   * @param {string} name
   * @param {CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async remove(name, options) {
    return this.#askHost("DELETE", path`/repos/${name}`, options);
  }
  /**
   * @param {string} method
   * @param {string} route
   * @param {RequestOptions} [options]
   */
  #askHost(method, route, options) {
    return this.#transport.call(method, route, { ...options, wait: HOST_WAIT });
  }
};

// src/client/runs.js
var Runs = class {
  static {
    __name(this, "Runs");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
   * @param {StartOptions & CallOptions} [options]
   * @returns {Promise<string>} The id of the run.
   */
  async start(workflow, options = {}) {
    return (await this.#transport.call("POST", "/runs", startRequest(workflow, options))).runId;
  }
  /**
   * Sends a signal to the active run with the key `dedupe`, and starts that run if there is none. If the run ends
   * before a step has taken the signal, the next run of the key gets it.
   * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
   * @param {string} name The name of the signal.
   * @param {unknown} data
   * @param {StartOptions & CallOptions & { dedupe: string }} options
   * @returns {Promise<string>} The id of the run.
   */
  async signalOrStart(workflow, name, data, options) {
    const { body: run, ...request } = startRequest(workflow, options);
    return (await this.#transport.call("POST", path`/signals/${name}`, { ...request, body: { run, data } })).runId;
  }
  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Run>}
   */
  async get(id, options) {
    return this.#transport.call("GET", path`/runs/${id}`, options);
  }
  /**
   * Returns the run once it has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<Run>}
   */
  async wait(id, options = {}) {
    return this.#transport.waits.untilEnd(id, path`/runs/${id}`, options);
  }
  /**
   * Yields the matching runs, newest first.
   * @param {RunFilter & ReadOptions} [filter]
   * @returns {AsyncGenerator<Pick<Run, 'id' | 'workflow' | 'status' | 'labels' | 'createdAt'>, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, "/runs", filter);
  }
  /**
   * Yields the lines that the log has now, oldest first.
   * @param {string} id
   * @param {{ step?: string, failed?: boolean, q?: string, tail?: number } & ReadOptions} [filter]
   * @returns {AsyncGenerator<LogLine, void, void>}
   */
  logs(id, filter = {}) {
    return logLines(this.#transport, path`/runs/${id}/logs`, filter);
  }
  /**
   * @param {string} id
   * @param {{ reason?: string } & CallOptions} [options]
   */
  async cancel(id, { reason, ...options } = {}) {
    await this.#transport.call("POST", path`/runs/${id}/cancel`, { ...options, body: { reason } });
  }
  /**
   * Starts no further steps. Running attempts finish.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async pause(id, options) {
    await this.#transport.call("POST", path`/runs/${id}/pause`, options);
  }
  /**
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async resume(id, options) {
    await this.#transport.call("POST", path`/runs/${id}/resume`, options);
  }
  /**
   * Gives up the attempts whose worker is absent, which frees the run's groups and environments. Make sure first
   * that their work has ended.
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async release(id, options) {
    await this.#transport.call("POST", path`/runs/${id}/release`, options);
  }
  /**
   * Continues a failed run from its failed steps.
   * @param {string} id
   * @param {CallOptions & { force?: boolean }} [options] With `force`, the run may replace newer runs of its group.
   * @returns {Promise<string>} The id of the new run.
   */
  async retry(id, options) {
    const query = options?.force ? { force: true } : {};
    return (await this.#transport.call("POST", path`/runs/${id}/retry`, { ...options, query })).runId;
  }
  /**
   * Sends a signal. The run keeps it until a step waits for it.
   * @param {string} id
   * @param {string} name
   * @param {unknown} [data]
   * @param {CallOptions} [options]
   */
  async signal(id, name, data = null, options = {}) {
    await this.#transport.call("POST", path`/runs/${id}/signals/${name}`, { ...options, body: data });
  }
};
function startRequest(workflow, { signal, idempotencyKey, trace, ...fields } = {}) {
  const body = { [typeof workflow === "string" ? "workflow" : "definition"]: workflow, ...fields };
  const { traceparent, tracestate } = trace ?? {};
  const headers = { ...traceparent && { traceparent }, ...tracestate && { tracestate } };
  return { body, headers, signal, idempotencyKey };
}
__name(startRequest, "startRequest");

// src/client/state.js
init_errors();
var State = class {
  static {
    __name(this, "State");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * @param {string} key
   * @param {ReadOptions} [options]
   * @returns {Promise<StateEntry | undefined>}
   */
  async get(key, options) {
    return this.#transport.call("GET", path`/state/keys/${key}`, options).catch(ignoreNotFound);
  }
  /**
   * @param {string} key
   * @param {unknown} value
   * @param {SetOptions & CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async set(key, value, { ifVersion, ifAbsent, ttl, ...options } = {}) {
    if (value === void 0) throw usage(`${key} cannot be undefined: use null, or delete the key`);
    const headers = { ...ifMatch(ifVersion), ...ifAbsent && { "if-none-match": "*" } };
    return this.#transport.call("PUT", path`/state/keys/${key}`, {
      ...options,
      headers,
      body: { value, ttl }
    });
  }
  /**
   * @param {string} key
   * @param {{ ifVersion?: number } & CallOptions} [options]
   * @returns {Promise<boolean>} Whether the key had a value.
   */
  async delete(key, { ifVersion, ...options } = {}) {
    const request = { ...options, headers: ifMatch(ifVersion) };
    return Boolean(
      await this.#transport.call("DELETE", path`/state/keys/${key}`, request).catch(ignoreNotFound)
    );
  }
  /**
   * Applies all operations if all comparisons hold, and otherwise none.
   * @param {Transaction} transaction
   * @param {CallOptions} [options]
   * @returns {Promise<Record<string, number>>} The new version of each key.
   */
  async transact(transaction, options) {
    return (await this.#transport.call("POST", "/state/txn", { ...options, body: transaction })).versions;
  }
  /**
   * @param {{ prefix?: string } & ReadOptions} [filter]
   * @returns {AsyncGenerator<StateEntry, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, "/state/keys", filter);
  }
  /**
   * Opens a stream of the changes to matching keys. It behaves like `events.stream`.
   * @param {string} pattern `*` matches within one part of a key, and `**` matches any number of parts.
   * @param {{ since?: number } & ReadOptions} [options]
   * @returns {Promise<AsyncGenerator<KeyChange, void, void>>}
   */
  async watch(pattern, { since, signal } = {}) {
    const target = `/state/watch${writeQuery({ pattern })}`;
    const start2 = since ?? await this.#startOfWatch(target, signal);
    const cluster = start2 === since ? void 0 : this.#transport.cluster;
    return changes(followEvents(this.#transport, target, start2, signal, cluster));
  }
  /**
   * The stored versions of a key, newest first.
   * @param {string} key
   * @param {ReadOptions} [options]
   * @returns {Promise<StateVersion[]>}
   */
  async versions(key, options) {
    const request = this.#transport.call("GET", path`/state/keys/${key}/versions`, options);
    return (await request.catch(ignoreNotFound))?.items ?? [];
  }
  /**
   * Writes the value of an earlier version as a new version.
   * @param {string} key
   * @param {number} version
   * @param {CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async restoreVersion(key, version, options) {
    return this.#transport.call("POST", path`/state/keys/${key}/versions/${version}/restore`, options);
  }
  /**
   * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
   * @returns {Promise<Snapshot>}
   */
  async createSnapshot({ signal, idempotencyKey, ...body } = {}) {
    return this.#transport.call("POST", "/state/snapshots", { body, signal, idempotencyKey });
  }
  /**
   * Keys that were created after the snapshot are deleted, unless `keepNew` is set.
   * @param {string} id The id or name of the snapshot.
   * @param {RestoreOptions & CallOptions} [options]
   * @returns {Promise<{ snapshotId: string, keys: number, changes?: unknown[] }>}
   */
  async restoreSnapshot(id, { signal, idempotencyKey, ...body } = {}) {
    return this.#transport.call("POST", path`/state/snapshots/${id}/restore`, {
      body,
      signal,
      idempotencyKey
    });
  }
  /**
   * @param {string} target
   * @param {AbortSignal} [signal]
   * @returns {Promise<number>}
   */
  async #startOfWatch(target, signal) {
    try {
      return (await this.#transport.call("GET", "/events", { query: { limit: 1 }, signal })).lastSeq;
    } catch (error) {
      if (hasCode(error, "FORBIDDEN")) return startOfStream(this.#transport, target, signal);
      throw error;
    }
  }
};
async function* changes(events) {
  for await (const { seq, data } of events) {
    yield { seq, key: data.key, version: data.version, oldValue: data.oldValue, newValue: data.newValue };
  }
}
__name(changes, "changes");
function ifMatch(version) {
  return version === void 0 ? {} : { "if-match": `"${version}"` };
}
__name(ifMatch, "ifMatch");
function ignoreNotFound(error) {
  if (!hasCode(error, "NOT_FOUND")) throw error;
  return void 0;
}
__name(ignoreNotFound, "ignoreNotFound");

// src/client/tasks.js
var Tasks = class {
  static {
    __name(this, "Tasks");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * @param {TaskRequest} task
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the task.
   */
  async schedule(task, options) {
    return (await this.#transport.call("POST", "/tasks", { ...options, body: task })).taskId;
  }
  /**
   * Creates up to 1,000 tasks: all of them or none.
   * @param {TaskRequest[]} tasks
   * @param {CallOptions} [options]
   * @returns {Promise<string[]>} Their ids, in the same order.
   */
  async scheduleAll(tasks, options) {
    const answer = await this.#transport.call("POST", "/tasks", { ...options, body: tasks });
    return answer.tasks.map((task) => task.taskId);
  }
  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Task>}
   */
  async get(id, options) {
    return this.#transport.call("GET", path`/tasks/${id}`, options);
  }
  /**
   * Returns the task once it has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<Task>}
   */
  async wait(id, options = {}) {
    return this.#transport.waits.untilEnd(id, path`/tasks/${id}`, options);
  }
  /**
   * Yields the matching tasks, newest first.
   * @param {TaskFilter & ReadOptions} [filter]
   * @returns {AsyncGenerator<Task, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, "/tasks", filter);
  }
  /**
   * Yields the lines that the log has now, oldest first.
   * @param {string} id
   * @param {{ q?: string, tail?: number } & ReadOptions} [filter]
   * @returns {AsyncGenerator<LogLine, void, void>}
   */
  logs(id, filter = {}) {
    return logLines(this.#transport, path`/tasks/${id}/logs`, filter);
  }
  /**
   * @param {string} id
   * @param {{ reason?: string } & CallOptions} [options]
   */
  async cancel(id, { reason, ...options } = {}) {
    await this.#transport.call("POST", path`/tasks/${id}/cancel`, { ...options, body: { reason } });
  }
  /**
   * Schedules a task from the dead-letter list again.
   * @param {string} id
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the new task.
   */
  async retry(id, options) {
    return (await this.#transport.call("POST", path`/tasks/${id}/retry`, options)).taskId;
  }
};

// src/client/workflows.js
var Workflows = class {
  static {
    __name(this, "Workflows");
  }
  #transport;
  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }
  /**
   * Stores a workflow. Changed content makes a new version.
   * @param {WorkflowDefinition | string} definition An object, or the text of a workflow file.
   * @param {CallOptions} [options]
   * @returns {Promise<StoredWorkflow>}
   */
  async apply(definition, options) {
    const headers = typeof definition === "string" ? { "content-type": "application/yaml" } : void 0;
    return this.#transport.call("POST", "/workflows", { ...options, headers, body: definition });
  }
  /**
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<StoredWorkflow>}
   */
  async get(name, options) {
    return this.#transport.call("GET", path`/workflows/${name}`, options);
  }
  /**
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<StoredWorkflow, void, void>}
   */
  list(options = {}) {
    return listItems(this.#transport, "/workflows", options);
  }
  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async delete(name, options) {
    await this.#transport.call("DELETE", path`/workflows/${name}`, options);
  }
};

// src/client/client.js
var transports = /* @__PURE__ */ new WeakMap();
var Client = class _Client {
  static {
    __name(this, "Client");
  }
  /** @param {ClientOptions} [options] */
  constructor(options = {}) {
    if (typeof options === "string" || Array.isArray(options) || options instanceof URL)
      throw usage("a client takes options, as in `new Client({ url })`");
    const transport = options instanceof Transport ? options : new Transport(options);
    transports.set(this, transport);
    this.runs = new Runs(transport);
    this.tasks = new Tasks(transport);
    this.approvals = new Approvals(transport);
    this.workflows = new Workflows(transport);
    this.repos = new Repos(transport);
    this.state = new State(transport);
    this.events = new Events(transport);
    this.components = new Components(transport);
  }
  /**
   * Calls any route of the HTTP API, with the same retries and failover as the other methods.
   * @param {'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'} method
   * @param {string} path Relative to `/api/v1`, such as `/schedules`.
   * @param {RequestOptions} [options]
   * @returns {Promise<any>} JSON as a value, text as a string, and other content as bytes.
   */
  async request(method, path2, options) {
    if (!path2.startsWith("/")) throw usage(`${path2} is not a path: begin with /, as in /schedules`);
    return transportOf(this).call(method.toUpperCase(), path2, options);
  }
  /**
   * @param {ReadOptions} [options]
   * @returns {Promise<ClusterStatus>}
   */
  status(options) {
    return this.request("GET", "/status", options);
  }
  /**
   * A client with the same nodes and connections, but another token.
   * @param {string} token
   */
  withToken(token) {
    if (token === void 0) throw usage("withToken needs a token");
    return new _Client(transportOf(this).withToken(token));
  }
  /**
   * Closes the idle connections now, and the others when their calls end. A later call connects again.
   * @returns {Promise<void>}
   */
  close() {
    return transportOf(this).close();
  }
};
function transportOf(client) {
  const transport = transports.get(client);
  if (!transport) throw usage("expected a Client, as in `new Worker(new Client())`");
  return transport;
}
__name(transportOf, "transportOf");

// src/client/dev-cluster.js
init_errors();

// src/functions/values.js
init_errors();
init_json();

// src/functions/entries.js
var VALUE_BYTES_MAX = 256 * 1024;
var KEY_BYTES_MAX = 512;
var WRITTEN_MAX = 256;
var WRITE_BYTES_MAX = 1024 * 1024;
function isRestart({ kind, state }) {
  return kind === "restart" && state === "completed";
}
__name(isRestart, "isRestart");

// src/functions/values.js
var UNITS = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
var ESCAPES = /\\\\|\\ud[89a-f][\da-f]{2}/g;
var encoder = new TextEncoder();
function throughJson(value, subject, { code = "INVALID_PAYLOAD", isStored = false } = {}) {
  let json;
  try {
    json = writeJson(value) ?? "null";
  } catch (error) {
    throw finalError(code, `${subject} has no JSON form: ${messageOf(error)}`);
  }
  if (isStored && exceeds(json, VALUE_BYTES_MAX)) {
    const sizes = `${bytesOf(json)} bytes, and the limit is ${VALUE_BYTES_MAX}`;
    throw finalError("RESULT_TOO_LARGE", `${subject} has ${sizes}: store it, and pass on a reference`);
  }
  return JSON.parse(json.replace(ESCAPES, (found) => found === "\\\\" ? found : "\uFFFD"));
}
__name(throughJson, "throughJson");
function copied(value) {
  return typeof value === "object" ? JSON.parse(JSON.stringify(value)) : value;
}
__name(copied, "copied");
function millisOf(duration, subject) {
  if (typeof duration === "number" && Number.isSafeInteger(Math.ceil(duration)))
    return Math.max(0, Math.ceil(duration));
  if (typeof duration === "string" && /^(\d+(\.\d+)? *(ms|[smhd]) *)+$/.test(duration)) {
    const parts = [...duration.matchAll(/([\d.]+) *(ms|[smhd])/g)];
    const millis = parts.reduce((sum, [, number, unit]) => sum + Number(number) * UNITS[unit], 0);
    if (Number.isSafeInteger(Math.round(millis))) return Math.round(millis);
  }
  const shown = typeof duration === "string" ? JSON.stringify(duration) : String(duration);
  throw misuse(`${subject} is ${shown}, but must be milliseconds, or text such as "30s" or "7d"`);
}
__name(millisOf, "millisOf");
function checked2(subject, options, known = ["key"]) {
  if (kindOf(options) !== "Object")
    throw misuse(`the options of ${subject} must be an object with ${known.join(", ")}`);
  const unknown = Object.keys(options).find((field) => !known.includes(field));
  if (unknown) throw misuse(`${subject} has no option \`${unknown}\`: use ${known.join(", ")}`);
  return options;
}
__name(checked2, "checked");
function bytesOf(text) {
  return encoder.encode(text).length;
}
__name(bytesOf, "bytesOf");
function exceeds(text, bytesMax) {
  return text.length * 3 > bytesMax && bytesOf(text) > bytesMax;
}
__name(exceeds, "exceeds");
function finalError(code, message) {
  return new TaskError(code, message, { retryable: false });
}
__name(finalError, "finalError");
function misuse(message) {
  return finalError("FLOW_MISUSED", message);
}
__name(misuse, "misuse");
var StepError = class extends TaskError {
  static {
    __name(this, "StepError");
  }
  /**
   * @param {string} key
   * @param {{ code: string, message: string }} failure
   */
  constructor(key, { code, message }) {
    super(code, message, { retryable: false });
    this.name = "StepError";
    this.key = key;
    this.stack = `${this.name}: ${message}
    at ${key}`;
  }
};

// src/client/dev-cluster.js
var DevCluster = class _DevCluster {
  static {
    __name(this, "DevCluster");
  }
  #stop;
  /** Starts the program that `ORC_BIN` names, or else `orc` from the `PATH`. */
  static async start() {
    const { url, stop } = await (await loadPlatform()).startDevCluster(void 0);
    return new _DevCluster(url, stop);
  }
  /**
   * @private
   * @param {string} url
   * @param {() => Promise<void>} stop
   */
  constructor(url, stop) {
    this.url = url;
    this.client = new Client({ url });
    this.#stop = stop;
  }
  /**
   * Skips time from timer to timer, and waits for the tasks that run on the way. Returns the new time.
   * @param {string | number} duration Such as `30d`, or milliseconds.
   * @param {{ timeout?: number }} [options] The real milliseconds that this may take.
   */
  async advance(duration, { timeout = 3e5 } = {}) {
    const deadline = performance.now() + timeout;
    const { time } = await this.client.request("GET", "/cluster/time");
    const body = { time: new Date(Date.parse(time) + millisOf(duration, "advance")).toISOString() };
    for (; ; ) {
      const reached = await this.client.request("PUT", "/cluster/time", { body });
      if (!reached.waitsFor) return new Date(reached.time);
      if (performance.now() > deadline) {
        const detail = `the time has reached ${reached.time}, and waits for ${reached.waitsFor}`;
        throw new OrcError("DEADLINE_EXCEEDED", detail, { hint: "let that work end, or raise `timeout`" });
      }
    }
  }
  /** Stops the cluster, and deletes its data. */
  async stop() {
    await this.client.close();
    await this.#stop();
  }
};

// src/orchestrator/index.js
init_errors();

// src/functions/check.js
init_errors();

// src/worker/protocol.js
init_errors();
init_json();

// src/worker/text.js
init_errors();
init_json();
var CHAIN_LENGTH_MAX = 16;
function logText(values) {
  const [first, index, list] = values;
  const isItem = values.length === 3 && Array.isArray(list) && Number.isInteger(index) && list[index] === first;
  return (isItem ? [first] : values).map((value) => isError(value) ? traceOf(value) : show(value)).join(" ");
}
__name(logText, "logText");
function traceOf(thrown) {
  return chainOf(thrown).map(show).join("\ncaused by: ");
}
__name(traceOf, "traceOf");
function summaryOf(thrown) {
  return chainOf(thrown).map((error) => isError(error) || typeof error?.message === "string" ? messageOf(error) : show(error)).reduce((summary2, text) => summary2.includes(text) ? summary2 : `${summary2}: ${text}`);
}
__name(summaryOf, "summaryOf");
function chainOf(thrown) {
  const chain = /* @__PURE__ */ new Set([thrown]);
  for (const error of chain) {
    const members = Array.isArray(error?.errors) ? error.errors.filter(isError) : [];
    for (const inner of [error?.cause, ...members]) {
      if (inner !== void 0 && inner !== null && chain.size < CHAIN_LENGTH_MAX) chain.add(inner);
    }
  }
  return [...chain];
}
__name(chainOf, "chainOf");
function show(value) {
  try {
    if (isError(value))
      return value.stack?.includes(value.message) ? value.stack : `${value}
${value.stack ?? ""}`;
    if (typeof value !== "object" || value === null) return String(value);
    const hasOwnText = value.toString && !Array.isArray(value) && !String(value).startsWith("[object ");
    return hasOwnText ? String(value) : lenientJson(value);
  } catch {
    return `(${kindOf(value)} without text)`;
  }
}
__name(show, "show");
function lenientJson(root) {
  const path2 = [];
  return JSON.stringify(root, function(key, given) {
    if (isError(this[key])) return String(this[key]);
    if (typeof given !== "object")
      return typeof given === "boolean" || Number.isFinite(given) ? given : String(given);
    while (path2.length > 0 && path2.at(-1)?.value !== this) path2.pop();
    if (path2.some((outer) => outer.given === given)) return "(circular)";
    const value = simplify(given);
    path2.push({ given, value });
    return value;
  });
}
__name(lenientJson, "lenientJson");
function isError(value) {
  return value instanceof Error || kindOf(value) === "Error";
}
__name(isError, "isError");

// src/worker/protocol.js
var MESSAGE_LENGTH_MAX = 4096;
var encoder2 = new TextEncoder();
function encodeResult(value, bytesMax) {
  let json;
  try {
    json = writeJson(value) ?? "null";
  } catch (error) {
    throw new TaskError("INVALID_OUTPUT", `the result has no JSON form: ${messageOf(error)}`, {
      retryable: false
    });
  }
  const bytes = json.length * 3 > bytesMax ? encoder2.encode(json).length : json.length;
  if (bytes <= bytesMax) return json;
  const message = `the result has ${bytes} bytes, the limit is ${bytesMax}`;
  throw new TaskError("INVALID_OUTPUT", message, { retryable: false });
}
__name(encodeResult, "encodeResult");
function withJson(message, field, json) {
  return `${JSON.stringify(message).slice(0, -1)},"${field}":${json}}`;
}
__name(withJson, "withJson");
function describeFailure(thrown) {
  const error = findTaskError(thrown);
  const message = wellFormed(error ? messageOf(error) : summaryOf(thrown), MESSAGE_LENGTH_MAX);
  if (!error) return { error: { code: "HANDLER_ERROR", message, retryable: true } };
  const { code, retryable, retryAfter = Number.NaN } = error;
  return {
    error: { code: wellFormed(String(code), 128), message, retryable: Boolean(retryable) },
    retryAfter: Number.isSafeInteger(Math.ceil(retryAfter)) ? Math.max(0, Math.ceil(retryAfter)) : void 0
  };
}
__name(describeFailure, "describeFailure");
function isRefusal(error) {
  if (!(error instanceof OrcError)) return false;
  const status = error.status ?? 0;
  if (error.retryable || status === 408 || status >= 500) return false;
  return [401, 403, 426].includes(status) || !/^(HTTP_|DECODE$)/.test(error.code);
}
__name(isRefusal, "isRefusal");
function isFromProxy(error) {
  return error instanceof OrcError && (error.status === 426 || error.code.startsWith("HTTP_"));
}
__name(isFromProxy, "isFromProxy");
function wellFormed(text, lengthMax) {
  return text.slice(0, lengthMax).replace(new RegExp("\\p{Surrogate}", "gu"), "\uFFFD");
}
__name(wellFormed, "wellFormed");

// src/functions/dry-run.js
init_time();

// src/functions/execution.js
init_errors();
init_time();

// src/worker/turns.js
var TURN_MAX = 10;
var { setImmediate: setImmediate2 } = globalThis;
var turnBegan;
function takeTurn() {
  return new Promise((resolve2) => {
    defer(/* @__PURE__ */ __name(function ask2() {
      if (turnBegan === void 0) {
        turnBegan = performance.now();
        defer(() => {
          turnBegan = void 0;
        });
      }
      if (performance.now() - turnBegan > TURN_MAX) defer(ask2);
      else resolve2();
    }, "ask"));
  });
}
__name(takeTurn, "takeTurn");
function nextTurn() {
  return new Promise(defer);
}
__name(nextTurn, "nextTurn");
function defer(job) {
  if (typeof setImmediate2 === "function") return void setImmediate2(job);
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    job();
  };
  port2.postMessage(null);
}
__name(defer, "defer");

// src/functions/branch.js
init_time();

// src/functions/digest.js
var PRIMES = primes(64);
var INITIAL_STATE = Int32Array.from(PRIMES.slice(0, 8), (prime) => fractionOfRoot(prime, 2n));
var ROUND_CONSTANTS = Int32Array.from(PRIMES, (prime) => fractionOfRoot(prime, 3n));
var SCALARS = /"[^"\\]*(?:\\.[^"\\]*)*"|[\w.+-]+/g;
var encoder3 = new TextEncoder();
var schedule = new Int32Array(64);
function digestOf(value, secrets = []) {
  const json = sortedJson(value);
  const found = secrets.map((secret) => JSON.stringify(secret).slice(1, -1)).filter((secret) => secret && json.includes(secret));
  let places = 0n;
  for (const [index, scalar] of (found.length > 0 && json.match(SCALARS) || []).entries())
    if (found.some((secret) => scalar.includes(secret))) places |= bitOf(index);
  return digestWithout(json, places);
}
__name(digestOf, "digestOf");
function hasDigest(value, recorded) {
  const [, places = "0"] = /-([\da-f]+)$/.exec(recorded) ?? [];
  return digestWithout(sortedJson(value), BigInt(`0x${places}`)) === recorded;
}
__name(hasDigest, "hasDigest");
function digestWithout(json, places) {
  if (!places) return hashOf(json);
  let index = 0;
  const rest = json.replace(SCALARS, (scalar) => places & bitOf(index++) ? "***" : scalar);
  return `${hashOf(rest)}-${places.toString(16)}`;
}
__name(digestWithout, "digestWithout");
function bitOf(index) {
  return 1n << BigInt(index % 64);
}
__name(bitOf, "bitOf");
function hashOf(json) {
  const text = encoder3.encode(json);
  const padded = new Uint8Array(Math.ceil((text.length + 9) / 64) * 64);
  padded.set(text);
  padded[text.length] = 128;
  const view = new DataView(padded.buffer);
  view.setBigUint64(padded.length - 8, BigInt(text.length * 8));
  const state = INITIAL_STATE.slice();
  for (let offset = 0; offset < padded.length; offset += 64) compress(state, view, offset);
  return Array.from(state.subarray(0, 4), (word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
}
__name(hashOf, "hashOf");
function sortedJson(value) {
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(sortedJson).join(",")}]`;
  const field = /* @__PURE__ */ __name((key) => `${JSON.stringify(key)}:${sortedJson(value[key])}`, "field");
  return `{${Object.keys(value).sort().map(field).join(",")}}`;
}
__name(sortedJson, "sortedJson");
function compress(state, view, offset) {
  for (let index = 0; index < 16; index++) schedule[index] = view.getInt32(offset + index * 4);
  for (let index = 16; index < 64; index++) {
    const far = schedule[index - 15];
    const near = schedule[index - 2];
    const mixedFar = rotate(far, 7) ^ rotate(far, 18) ^ far >>> 3;
    const mixedNear = rotate(near, 17) ^ rotate(near, 19) ^ near >>> 10;
    schedule[index] = schedule[index - 16] + mixedFar + schedule[index - 7] + mixedNear;
  }
  let [a, b, c, d, e, f, g, h] = state;
  for (let index = 0; index < 64; index++) {
    const choice = (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + (e & f ^ ~e & g);
    const majority = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + (a & b ^ a & c ^ b & c);
    const sum = h + choice + ROUND_CONSTANTS[index] + schedule[index];
    h = g;
    g = f;
    f = e;
    e = d + sum | 0;
    d = c;
    c = b;
    b = a;
    a = sum + majority | 0;
  }
  for (const [index, word] of [a, b, c, d, e, f, g, h].entries()) state[index] += word;
}
__name(compress, "compress");
function rotate(word, bits) {
  return word >>> bits | word << 32 - bits;
}
__name(rotate, "rotate");
function primes(count) {
  const found = [];
  for (let number = 2; found.length < count; number++)
    if (found.every((prime) => number % prime !== 0)) found.push(number);
  return found;
}
__name(primes, "primes");
function fractionOfRoot(number, degree) {
  const scaled = BigInt(number) << 32n * degree;
  let root = 0n;
  for (let bit = 1n << 35n; bit > 0n; bit >>= 1n) if ((root | bit) ** degree <= scaled) root |= bit;
  return Number(BigInt.asIntN(32, root));
}
__name(fractionOfRoot, "fractionOfRoot");

// src/functions/keys.js
function segmentOf(name, identity) {
  return typeof identity === "number" ? `${quote(name)}#${identity}` : `${quote(name)}[${quote(identity)}]`;
}
__name(segmentOf, "segmentOf");
function prefixOf(fork, position) {
  return `${fork}/${position}/`;
}
__name(prefixOf, "prefixOf");
function levelsOf(key) {
  const segments = key.split("/");
  const levels = [];
  for (let index = 0, prefix = ""; index < segments.length; index += 2) {
    const segment2 = segments[index];
    const position = index + 1 < segments.length ? Number(segments[index + 1]) : void 0;
    levels.push({ prefix, segment: segment2, position });
    if (position !== void 0) prefix = prefixOf(prefix + segment2, position);
  }
  return levels;
}
__name(levelsOf, "levelsOf");
function quote(text) {
  return text.toWellFormed().replace(/[%/#[\]]/g, encodeURIComponent);
}
__name(quote, "quote");

// src/functions/branch.js
var WAITS = /* @__PURE__ */ new Set(["sleep", "signal", "call", "ask"]);
var HIDDEN_DIGEST = "***";
var DOUBTS = { interval: 50, looksMax: 100 };
var Branch = class {
  static {
    __name(this, "Branch");
  }
  /** The calls of a stopped branch never settle. */
  isStopped = false;
  /** Whether the branch has thrown a cancellation, and may clean up. */
  hasThrown = false;
  /** The highest number of an entry whose result the branch or one of its own has got. */
  lastResult = 0;
  /** Set when a race is about to stop this branch. */
  isLosing = false;
  /** How many of its steps with effects have begun, and have no recorded result yet. */
  effectCount = 0;
  /** The same for its other steps. */
  stepCount = 0;
  /** @type {Branch | undefined} */
  #parent;
  /** @type {Set<Branch>} */
  #children = /* @__PURE__ */ new Set();
  /** @type {Map<string, number>} */
  #counts = /* @__PURE__ */ new Map();
  /** How many calls without an explicit key the branch has made. */
  #countedCount = 0;
  /** The explicit keys that were used. @type {Set<string>} */
  #used = /* @__PURE__ */ new Set();
  /** Whether each open call has an explicit key, by its key. @type {Map<string, boolean>} */
  #open = /* @__PURE__ */ new Map();
  /** How many open calls await a step, a write or a turn. */
  #workCount = 0;
  /** How many of those wait for the end of a doubt. */
  #heldCount = 0;
  /** @type {Set<JournalEntry>} */
  #waits = /* @__PURE__ */ new Set();
  #hasEnded = false;
  #onAllClosed = /* @__PURE__ */ __name(() => {
  }, "#onAllClosed");
  /** @type {AbortController | undefined} */
  #controller;
  /**
   * @param {Execution} execution
   * @param {{ parent: Branch, fork: string, position: number }} [origin]
   */
  constructor(execution, origin) {
    this.execution = execution;
    this.prefix = origin ? prefixOf(origin.fork, origin.position) : "";
    this.#parent = origin?.parent;
    this.isStopped = this.#parent?.isStopped ?? false;
    if (this.#parent) this.#parent.#children.add(this);
  }
  /** Aborts when the branch is stopped. */
  get abortSignal() {
    this.#controller ??= new AbortController();
    if (this.isStopped) this.#abort();
    return this.#controller.signal;
  }
  /**
   * Runs the code of the branch.
   * @param {(branch: Branch) => unknown} code
   * @returns {Promise<Result>}
   */
  async run(code) {
    if (this.isStopped) return never();
    this.execution.unreached.live.add(this.prefix);
    this.#update();
    let result;
    try {
      result = { type: "returned", value: await code(this) };
    } catch (error) {
      result = { type: "threw", error };
      if (this.#open.size > 0 || this.#used.size > 0) await this.#finishCalls();
      this.execution.unreached.excuseOverlaps(this.prefix);
    }
    const [open] = this.#open.keys();
    if (open)
      this.refuse(`the code returned before ${open} had ended: await each call, or use \`flow.race\``);
    if (this.isStopped) return never();
    this.#hasEnded = true;
    this.execution.unreached.live.delete(this.prefix);
    this.#update();
    if (this.#parent) this.#parent.#children.delete(this);
    return result;
  }
  /** @param {unknown} [reason] */
  stop(reason) {
    if (this.isStopped) return;
    this.isStopped = true;
    for (const child of this.#children) child.stop(reason);
    for (const entry of this.#waits) this.execution.waits.delete(entry);
    if (this.#parent) this.#parent.#children.delete(this);
    this.#update();
    this.#abort(reason);
  }
  /**
   * Ends the task because of a mistake that depends on timing. If the function could catch it, replays would differ.
   * @param {string} message
   */
  refuse(message) {
    if (!this.isStopped) this.execution.abort(misuse(message));
    this.stop();
  }
  /**
   * Gives a call its key, and keeps it open while `act` runs.
   * @template T
   * @param {Call} call
   * @param {(key: string, entry: JournalEntry | undefined) => Promise<T>} act
   * @returns {Promise<T>}
   */
  async open(call, act) {
    const key = this.#keyOf(call);
    const entry = this.execution.journal.last(key);
    const { kind, digest } = call;
    const isKeyed = call.key !== void 0;
    const { host, isScouting } = this.execution;
    const position = isKeyed ? void 0 : this.#countedCount++;
    if (!this.isStopped && !isScouting) host.observe?.({ prefix: this.prefix, key, kind, digest, position });
    this.#check(key, call, entry);
    if (this.isStopped || this.execution.suspension) return never();
    if (entry) this.execution.unreached.reach(entry);
    this.#open.set(key, isKeyed);
    this.#update();
    try {
      if (isKeyed && host.pace) await this.work(host.pace());
      return await act(key, entry);
    } catch (error) {
      if (isKeyed && !(error instanceof StepError)) this.execution.unreached.excuseOverlaps(this.prefix);
      throw error;
    } finally {
      if (this.isStopped) await never();
      this.#open.delete(key);
      this.#update();
      if (this.#open.size === 0) this.#onAllClosed();
    }
  }
  /**
   * Returns the entry that ends a call, or throws its failure. `begin` does the work if nothing is recorded.
   * @param {Call & { kind: EntryKind }} call
   * @param {(write: Writer, key: string) => Promise<JournalEntry>} begin
   */
  record(call, begin) {
    return this.open(call, async (key, recorded) => {
      let entry = recorded ?? await this.#begin(key, call, begin);
      if (entry.state === "started") {
        const message = `${key} has effects and was interrupted: check whether they took place`;
        const error = { code: "OUTCOME_UNKNOWN", message, retryable: false };
        entry = await this.#writer(key, call, entry.begunAfter)({ state: "failed", error });
      }
      if (entry.state === "waiting") entry = await this.#wait(entry);
      if (call.kind === "call" && entry.error?.code === "CALL_UNKNOWN") {
        this.diverge(key, "is not in the `calls` with which the run began");
        return never();
      }
      return this.accept(entry);
    });
  }
  /**
   * Takes note of a result, and throws it if it is a failure.
   * @param {JournalEntry} entry
   */
  accept(entry) {
    const { number, key, state, error } = entry;
    this.lastResult = Math.max(this.lastResult, number);
    this.hasThrown ||= state === "cancelled";
    this.execution.unreached.read(entry);
    if (entry.earlier && (state === "failed" || state === "cancelled")) this.execution.keptFailures.push(key);
    if (state === "cancelled")
      throw new StepError(key, { message: "cancelled", ...error, code: "CANCELLED" });
    if (state === "completed" || state === "timedOut") return { ...entry, value: copied(entry.value) };
    throw new StepError(key, error ?? { code: "INTERNAL", message: `${key} has the state ${state}` });
  }
  /**
   * @param {NewEntry} entry
   * @param {() => number[]} [drop]
   * @returns {Promise<JournalEntry>}
   */
  write(entry, drop) {
    const { isDry, journal } = this.execution;
    return isDry ? never() : this.send(journal.write({ entry, branch: this, drop }));
  }
  /**
   * Awaits a call of the host. Its failure ends the execution.
   * @template T
   * @param {Promise<T>} answer
   */
  send(answer) {
    return this.work(
      answer.catch((error) => {
        this.execution.abort(error);
        return never();
      })
    );
  }
  /**
   * Keeps the branch busy until the promise settles.
   * @template T
   * @param {Promise<T>} promise
   */
  async work(promise) {
    this.#workCount++;
    this.#update();
    try {
      return await promise;
    } finally {
      if (this.isStopped) await never();
      this.#workCount--;
      this.#update();
    }
  }
  /** Begins no work in a branch that has diverged or lost a race by the end of this turn. */
  async beforeWork() {
    await this.work(nextTurn());
    for (let branch = this; branch; branch = branch.#parent)
      if (branch.isLosing) await never();
  }
  /** Resolves when no new work is in doubt. Diverges if the branches have gone as far as they can before that. */
  async outlastDoubts() {
    const { execution } = this;
    const { busy, journal, unreached } = execution;
    let [strayCount, quietCount] = [0, 0];
    for (let doubt = unreached.doubt(); doubt && !execution.isScouting; doubt = unreached.doubt()) {
      const isPatient = doubt.overlap === "branch" && !unreached.trustsBranches;
      const strays = isPatient && busy.values().some((branch) => branch.#open.size === 0);
      const works = busy.values().some((branch) => branch.#workCount > branch.#heldCount);
      strayCount = strays ? strayCount + 1 : 0;
      quietCount = strays || works || journal.isWriting ? 0 : quietCount + 1;
      unreached.trustsBranches ||= strayCount > DOUBTS.looksMax;
      if (quietCount > 0 && execution.scout()) return;
      if (quietCount > (execution.hasExplicitKeys ? DOUBTS.looksMax : 0)) return execution.diverge(doubt);
      this.#heldCount++;
      await this.work(sleep(DOUBTS.interval, this.abortSignal));
      this.#heldCount--;
    }
  }
  /** @param {Call} call */
  #keyOf({ name, key }) {
    if (typeof name !== "string" || name === "")
      throw misuse(`the first argument is a ${typeof name}, but must be the name of the step`);
    if (key !== void 0 && typeof key !== "string")
      throw misuse(`the key of ${name} is a ${typeof key}, but must be text`);
    const count = this.#counts.get(name) ?? 0;
    const path2 = this.prefix + segmentOf(name, key ?? count);
    if (exceeds(path2, KEY_BYTES_MAX))
      throw misuse(`the key ${path2} has more than ${KEY_BYTES_MAX} bytes: shorten its names`);
    if (key === void 0) this.#counts.set(name, count + 1);
    return path2;
  }
  /**
   * Ends the execution if a call must not happen.
   * @param {string} key
   * @param {Call} call
   * @param {JournalEntry | undefined} entry
   */
  #check(key, call, entry) {
    if (this.isStopped) return;
    if (this.#hasEnded) return this.refuse(`${key} uses the flow of a branch that has ended`);
    const [other] = this.#open;
    if (other && !(other[1] && call.key !== void 0)) {
      const remedy = "await one call after the other, use the flow of a branch of `flow.all`, or give both a `key`";
      return this.refuse(`${key} began while ${other[0]} was open: ${remedy}`);
    }
    if (this.#used.has(key)) return this.refuse(`${key} was used before: give each call a key of its own`);
    if (call.key !== void 0) this.#used.add(key);
    this.execution.hasExplicitKeys ||= call.key !== void 0;
    if (!entry) return;
    if (entry.kind !== call.kind)
      this.diverge(key, `was recorded as a ${entry.kind}, but is now a ${call.kind}`);
    else if (!fits(call, entry.digest)) this.diverge(key, "was recorded with other arguments");
  }
  /**
   * @param {string} key
   * @param {string} reason
   */
  diverge(key, reason) {
    this.execution.diverge({ key, reason, remedy: "deploy code that fits" });
  }
  /**
   * @param {string} key
   * @param {Call & { kind: EntryKind }} call
   * @param {(write: Writer, key: string) => Promise<JournalEntry>} begin
   */
  async #begin(key, call, begin) {
    const { execution } = this;
    const { host, journal, unreached } = execution;
    const isCancelled = journal.stopping !== void 0 && !this.hasThrown;
    const isGuarded = (call.hasEffects || WAITS.has(call.kind)) && !isCancelled;
    const doubt = isGuarded ? unreached.begin(key, call) : void 0;
    if (doubt && !doubt.overlap) return execution.diverge(doubt);
    const lost = call.kind === "restart" && unreached.lostSignal({ isFinal: true });
    if (lost) return execution.diverge(lost);
    const mayDoubt = isGuarded && unreached.claims.size > 0;
    if (mayDoubt || call.kind === "step" && !host.isDry) await this.beforeWork();
    if (mayDoubt && unreached.doubt()) {
      await this.outlastDoubts();
      await this.beforeWork();
    }
    if (execution.isDry || execution.suspension) return never();
    const write = this.#writer(key, call, unreached.begunAfter(key));
    if (journal.stopping === void 0 || this.hasThrown || call.ignoresStop) return begin(write, key);
    return write({ state: "cancelled", error: { code: "CANCELLED", message: journal.stopping } });
  }
  /**
   * @param {string} key
   * @param {Call & { kind: EntryKind }} call
   * @param {number} begunAfter
   * @returns {Writer}
   */
  #writer(key, { kind, digest }, begunAfter) {
    return (content) => this.write({ key, kind, digest, begunAfter, ...content });
  }
  /** @param {JournalEntry} waiting */
  async #wait(waiting) {
    const { journal, waits } = this.execution;
    if (this.isStopped) return never();
    for (const set of [this.#waits, waits]) set.add(waiting);
    this.#update();
    const entry = await journal.endOf(waiting.key);
    for (const set of [this.#waits, waits]) set.delete(waiting);
    return entry;
  }
  /** As after a fork, an error leaves the branch only when the overlapping calls, and those that follow them, have ended. */
  async #finishCalls() {
    do {
      if (this.#open.size > 0)
        await new Promise((resolve2) => {
          this.#onAllClosed = () => resolve2(void 0);
        });
      await this.work(nextTurn());
    } while (this.#open.size > 0);
  }
  #update() {
    const { execution } = this;
    const isLive = !this.isStopped && !this.#hasEnded;
    if (isLive && (this.#open.size === 0 || this.#workCount > 0)) execution.busy.add(this);
    else execution.busy.delete(this);
    execution.scheduleReview();
  }
  /** @param {unknown} [reason] */
  #abort(reason) {
    this.#controller?.abort(
      reason ?? finalError("CANCELLED", "the result of this branch is no longer needed")
    );
  }
};
function fits({ digest = "", content }, recorded = "") {
  return [digest, HIDDEN_DIGEST].includes(recorded) || content !== void 0 && hasDigest(content, recorded);
}
__name(fits, "fits");
function never() {
  return new Promise(() => {
  });
}
__name(never, "never");

// src/functions/flow.js
init_json();

// src/functions/forks.js
function runAll(parent, { name, key, codes }, concurrency) {
  return parent.open({ name, key, kind: "fork" }, async (fork) => {
    const { hasThrown } = parent;
    const results = new Array(codes.length);
    const { execution } = parent;
    let next = 0;
    const runLane = /* @__PURE__ */ __name(async () => {
      while (next < codes.length) {
        const position = next++;
        const branch = branchOf(parent, fork, position, hasThrown);
        results[position] = await branch.run(codes[position]);
        join3(parent, branch);
      }
    }, "runLane");
    const lanes = Array.from({ length: Math.floor(Math.min(concurrency, codes.length)) }, runLane);
    const liftLimit = /* @__PURE__ */ __name(() => {
      const { unreached } = execution;
      const last = codes.findLastIndex((_, position) => unreached.hasClaims(prefixOf(fork, position)));
      if (last < next || parent.isStopped) return false;
      while (next <= last) lanes.push(runLane());
      return true;
    }, "liftLimit");
    if (execution.isScouting) liftLimit();
    execution.limits.add(liftLimit);
    for (const lane of lanes) await lane;
    execution.limits.delete(liftLimit);
    return results.map(unwrap);
  });
}
__name(runAll, "runAll");
function runRace(parent, { name, key, codes }) {
  return parent.open({ name, key, kind: "race" }, async (fork, recorded) => {
    if (!recorded) return decide(parent, fork, codes);
    const position = parent.accept(recorded).value ?? 0;
    if (position >= codes.length) {
      parent.diverge(fork, `was won by branch ${position}, which it no longer has`);
      return never();
    }
    const winner = branchOf(parent, fork, position, parent.hasThrown);
    const result = await winner.run(codes[position]);
    join3(parent, winner);
    return { position, value: unwrap(result) };
  });
}
__name(runRace, "runRace");
async function decide(parent, key, codes) {
  const { journal, unreached } = parent.execution;
  const begunAfter = journal.seen;
  const branches = codes.map((_, position2) => branchOf(parent, key, position2, parent.hasThrown));
  const ended = [];
  const run = /* @__PURE__ */ __name(async (code, position2) => {
    const result2 = await branches[position2].run(code);
    ended.push({ position: position2, result: result2 });
  }, "run");
  await Promise.race(codes.map(run));
  for (const branch of branches) branch.isLosing = true;
  await parent.work(nextTurn());
  if (parent.execution.suspension) return never();
  const rank = /* @__PURE__ */ __name((position2) => branches[position2].lastResult, "rank");
  ended.sort((one, other) => rank(one.position) - rank(other.position) || one.position - other.position);
  const [{ position, result }] = ended;
  const losers = branches.toSpliced(position, 1);
  for (const loser of losers) {
    loser.stop();
    unreached.forget(loser.prefix);
  }
  if (unreached.doubt()) await parent.outlastDoubts();
  const drop = /* @__PURE__ */ __name(() => losers.flatMap(({ prefix }) => journal.waitsBelow(prefix)), "drop");
  parent.accept(
    await parent.write({ key, kind: "race", state: "completed", begunAfter, value: position }, drop)
  );
  join3(parent, branches[position]);
  return { position, value: unwrap(result) };
}
__name(decide, "decide");
function branchOf(parent, fork, position, hasThrown) {
  return Object.assign(new Branch(parent.execution, { parent, fork, position }), { hasThrown });
}
__name(branchOf, "branchOf");
function join3(parent, branch) {
  parent.hasThrown ||= branch.hasThrown;
  parent.lastResult = Math.max(parent.lastResult, branch.lastResult);
}
__name(join3, "join");
function unwrap(result) {
  if (result.type === "threw") throw result.error;
  return result.value;
}
__name(unwrap, "unwrap");

// src/functions/step.js
init_errors();
var POLICY_FIELDS = ["limit", "delay", "backoff", "maxDelay", "jitter", "on", "nonRetryable"];
async function runStep(branch, { name, work, args }, options) {
  if (typeof work !== "function")
    throw misuse(`the step ${name} needs a function, as in \`flow.step(name, send, [user])\``);
  const policy = policyOf(name, options);
  const { secrets } = branch.execution.host;
  const content = args.length > 0 ? throughJson(args, `the list of arguments of ${name}`) : void 0;
  const call = (
    /** @type {const} */
    {
      name,
      kind: "step",
      key: options.key,
      digest: content && digestOf(content, secrets),
      content,
      hasEffects: options.effects
    }
  );
  const entry = await branch.record(call, async (write, key) => {
    const run = /* @__PURE__ */ __name(async () => write(await attemptAll(branch, key, async () => work(...args), policy)), "run");
    const handover = branch.execution.handover(Boolean(options.effects));
    if (handover) return branch.execution.suspend(handover);
    const count = options.effects ? "effectCount" : "stepCount";
    branch[count]++;
    const started = options.effects ? await write({ state: "started" }) : void 0;
    const ended = started && started.state !== "started" ? started : await run();
    branch[count]--;
    return ended;
  });
  return entry.value ?? null;
}
__name(runStep, "runStep");
async function attemptAll(branch, key, work, policy) {
  const { host, steps } = branch.execution;
  for (let attempt = 1; ; attempt++) {
    const running = work();
    steps.add(running);
    try {
      const result = await branch.work(running.finally(() => steps.delete(running)));
      const value = throughJson(result, `the result of ${key}`, { code: "INVALID_OUTPUT", isStored: true });
      return { state: "completed", value };
    } catch (thrown) {
      const { error, retryAfter } = describeFailure(thrown);
      const isPlain = isTaskError(thrown) && thrown.cause === void 0;
      const text = isPlain ? `${error.code}: ${error.message}` : traceOf(thrown);
      host.context.log(`${key} failed in attempt ${attempt}: ${text}`);
      if (!policy.hasEffects && Object.values(noVerdictOf(findTaskError(thrown))).some(Boolean))
        return branch.execution.suspend({ type: "aborted", error: thrown });
      if (attempt >= policy.limit || !error.retryable || !policy.allows(error.code))
        return { state: "failed", error };
      await branch.work(host.pause(retryAfter ?? policy.pauseAfter(attempt), branch.abortSignal));
    }
  }
}
__name(attemptAll, "attemptAll");
function policyOf(name, { retry = {}, effects }) {
  const given = typeof retry === "object" ? checked2(`\`retry\` of ${name}`, retry, POLICY_FIELDS) : { limit: retry };
  const { limit = effects ? 1 : 3, backoff: backoff2 = 2, jitter = true, on, nonRetryable } = given;
  if (!(limit >= 1)) throw misuse(`the step ${name} has ${limit} attempts, but needs at least 1`);
  const delay = millisOf(given.delay ?? 1e3, `the delay of ${name}`);
  const delayMax = millisOf(given.maxDelay ?? Math.max(delay, 6e4), `the \`maxDelay\` of ${name}`);
  return {
    limit,
    hasEffects: Boolean(effects),
    allows: /* @__PURE__ */ __name((code) => (on?.includes(code) ?? true) && !nonRetryable?.includes(code), "allows"),
    pauseAfter: /* @__PURE__ */ __name((attempt) => Math.min(delay * backoff2 ** (attempt - 1), delayMax) * (jitter ? 0.5 + Math.random() / 2 : 1), "pauseAfter")
  };
}
__name(policyOf, "policyOf");

// src/functions/flow.js
var Flow = class _Flow {
  static {
    __name(this, "Flow");
  }
  #branch;
  /** @param {Branch} branch */
  constructor(branch) {
    this.#branch = branch;
  }
  /** @returns {AssignedTask} */
  get task() {
    return this.#branch.execution.host.task;
  }
  /** @returns {TaskContext} */
  get context() {
    return this.#branch.execution.host.context;
  }
  /**
   * For the work of steps. It aborts when the attempt is stopped, or when this branch has lost a race.
   * @returns {AbortSignal}
   */
  get abortSignal() {
    return this.#branch.abortSignal;
  }
  /**
   * Calls `work` with `args`, and records its result or its final error. A replay returns the record.
   * @template {readonly unknown[]} Args
   * @template Result
   * @overload
   * @param {string} name
   * @param {(...args: Args) => Result} work
   * @param {Readonly<NoInfer<Args>>} args If a replay has other arguments, the run pauses.
   * @param {StepOptions} [options]
   * @returns {Promise<Recorded<Awaited<Result>>>}
   */
  /**
   * Calls `work`, and records its result or its final error. A replay returns the record.
   * @template Result
   * @overload
   * @param {string} name
   * @param {() => Result} work
   * @param {StepOptions} [options]
   * @returns {Promise<Recorded<Awaited<Result>>>}
   */
  /**
   * @param {string} name
   * @param {(...args: any[]) => unknown} work
   * @param {any} [args]
   * @param {StepOptions} [options]
   * @returns {Promise<any>}
   */
  async step(name, work, args, options) {
    const hasArgs = Array.isArray(args) || args === void 0;
    const given = (hasArgs ? options : args) ?? {};
    const isOption = /* @__PURE__ */ __name((field) => ["retry", "effects", "key"].includes(field), "isOption");
    if (kindOf(given) !== "Object" || !Object.keys(given).every(isOption)) {
      const form = "`flow.step(name, work, [arguments], { retry, effects, key })`";
      throw misuse(`the step ${name} has an unknown option, or arguments outside a list: use ${form}`);
    }
    return runStep(this.#branch, { name, work, args: hasArgs ? args ?? [] : [] }, given);
  }
  /**
   * Runs a list or an object of branches, and returns their values in the same shape. When all have ended, it throws
   * the error of the first failed one.
   * @template {Branches} All
   * @param {string} name
   * @param {All} branches
   * @param {KeyOption} [options]
   * @returns {Promise<Values<All>>}
   */
  async all(name, branches, options = {}) {
    const { key } = checked2(name, options);
    const codes = codesOf(name, branches);
    const values = await runAll(this.#branch, { name, key, codes }, codes.length);
    const named = /* @__PURE__ */ __name(() => Object.fromEntries(Object.keys(branches).map((field, at) => [field, values[at]])), "named");
    return (
      /** @type {any} */
      Array.isArray(branches) ? values : named()
    );
  }
  /**
   * Like `all`, with one branch for each item.
   * @template Item, Value
   * @param {string} name
   * @param {Iterable<Item>} items
   * @param {(branch: Flow, item: Item, index: number) => Value} body
   * @param {KeyOption & { concurrency?: number }} [options] By default, all branches run at once.
   * @returns {Promise<Awaited<Value>[]>}
   */
  async map(name, items, body, options = {}) {
    const { key, concurrency = Number.POSITIVE_INFINITY } = checked2(name, options, ["key", "concurrency"]);
    if (typeof items?.[Symbol.iterator] !== "function" || typeof body !== "function")
      throw misuse(`${name} needs a list and a function, as in \`flow.map(name, items, body)\``);
    if (!(concurrency >= 1))
      throw misuse(`the \`concurrency\` of ${name} is ${concurrency}, but must be at least 1`);
    const codes = Array.from(
      items,
      (item, index) => (branch) => body(new _Flow(branch), item, index)
    );
    return (
      /** @type {any} */
      await runAll(this.#branch, { name, key, codes }, concurrency)
    );
  }
  /**
   * Returns the name or position of the first branch that ends, and its value, or throws its error. The other
   * branches stop. Their calls are cancelled, and their signals return to the run.
   * @template {Branches} All
   * @param {string} name
   * @param {All} branches
   * @param {KeyOption} [options]
   * @returns {Promise<Winner<All>>}
   */
  async race(name, branches, options = {}) {
    const { key } = checked2(name, options);
    const codes = codesOf(name, branches);
    if (codes.length === 0) throw misuse(`the race ${name} needs at least one branch`);
    const { position, value } = await runRace(this.#branch, { name, key, codes });
    const winner = Array.isArray(branches) ? position : Object.keys(branches)[position];
    return (
      /** @type {any} */
      { winner, value }
    );
  }
  /**
   * Waits without a slot.
   * @param {string} name
   * @param {Duration} duration
   * @param {KeyOption} [options]
   * @returns {Promise<void>}
   */
  async sleep(name, duration, options = {}) {
    const { key } = checked2(name, options);
    const millis = millisOf(duration, `the duration in \`flow.sleep(${JSON.stringify(name)}, duration)\``);
    await this.#branch.record(
      { name, kind: "sleep", key },
      (write) => write({ state: "waiting", duration: millis })
    );
  }
  /**
   * Takes the oldest signal with this name, or waits for one.
   * @template [Data=any]
   * @overload
   * @param {string} name
   * @param {KeyOption & { timeout?: undefined }} [options]
   * @returns {Promise<{ data: Data }>}
   */
  /**
   * Takes the oldest signal with this name, or waits for one. After the timeout, it returns `undefined`.
   * @template [Data=any]
   * @overload
   * @param {string} name
   * @param {KeyOption & { timeout?: Duration }} options
   * @returns {Promise<{ data: Data } | undefined>}
   */
  /**
   * @param {string} name
   * @param {KeyOption & { timeout?: Duration }} [options]
   * @returns {Promise<{ data: any } | undefined>}
   */
  async signal(name, options = {}) {
    const { key, timeout } = checked2(name, options, ["key", "timeout"]);
    const duration = timeout === void 0 ? void 0 : millisOf(timeout, `the timeout of the signal ${name}`);
    const entry = await this.#branch.record(
      { name, kind: "signal", key },
      (write) => write({ state: "waiting", name, duration })
    );
    if (entry.state !== "timedOut") return { data: entry.value ?? null };
    if (duration !== void 0) return void 0;
    this.#branch.diverge(entry.key, "has timed out, but now has no time limit");
    return never();
  }
  /**
   * Runs the step with this name in the function's `calls` as a child run, and returns its output.
   * @template [Output=any]
   * @param {string} name
   * @param {object} [input] The expressions of that step read it as `call`.
   * @param {KeyOption} [options]
   * @returns {Promise<Output>}
   */
  async call(name, input = {}, options = {}) {
    const { key } = checked2(name, options);
    const value = throughJson(input, `the input of the call ${name}`, { isStored: true });
    if (kindOf(value) !== "Object") throw misuse(`the input of the call ${name} must be an object`);
    const digest = digestOf(value, this.#branch.execution.host.secrets);
    const entry = await this.#branch.record(
      { name, kind: "call", key, digest, content: value },
      (write) => write({ state: "waiting", name, value })
    );
    return entry.value ?? null;
  }
  /**
   * Returns a person's answer.
   * @param {Question} question
   * @returns {Promise<Answer>}
   */
  async ask(question) {
    const asked = throughJson(question, "the question", { isStored: true });
    if (typeof asked?.prompt !== "string")
      throw misuse("a question needs a prompt, as in `flow.ask({ prompt })`");
    const { key, timeout, ...content } = asked;
    if (timeout !== void 0) asked.timeout = millisOf(timeout, "the timeout of the question");
    const digest = digestOf(content, this.#branch.execution.host.secrets);
    const entry = await this.#branch.record(
      { name: "ask", kind: "ask", key, digest, content },
      (write) => write({ state: "waiting", question: asked })
    );
    return { timedOut: false, ...entry.value };
  }
  /**
   * Charges the budgets of the run once. It then throws `BUDGET_EXCEEDED` if one of them is used up.
   * @param {number} usd
   * @param {KeyOption} [options]
   * @returns {Promise<void>}
   */
  async spend(usd, options = {}) {
    const { key } = checked2("spend", options);
    return this.#branch.execution.meter.spend(this.#branch, usd, key);
  }
  /**
   * Starts the function again with this input and an empty journal. The run keeps its id and its signals.
   * @param {unknown} input
   * @returns {Promise<never>}
   */
  async restart(input) {
    const branch = this.#branch;
    if (branch.prefix) throw misuse(`the branch ${branch.prefix} cannot restart: do it after the fork`);
    const value = throughJson(input, "the input of the restart", { isStored: true });
    await branch.record(
      { name: "restart", kind: "restart" },
      (write) => write({ state: "completed", value })
    );
    branch.execution.end({ type: "restarted" });
    return never();
  }
};
function codesOf(name, branches) {
  const bodies = ["Array", "Object"].includes(kindOf(branches)) ? Object.values(branches) : [void 0];
  return bodies.map((body) => {
    if (typeof body === "function") return (branch) => body(new Flow(branch));
    throw misuse(`the branches of ${name} must be functions, as in \`[(branch) => branch.step(\u2026)]\``);
  });
}
__name(codesOf, "codesOf");

// src/functions/retried.js
function repeatedAfterRetry(earlier) {
  const branches = /* @__PURE__ */ new Map();
  for (const { key, kind, begunAfter } of earlier) {
    if (kind === "race") continue;
    for (const { prefix, segment: segment2 } of levelsOf(key)) {
      const known = branches.get(prefix);
      if (!known) branches.set(prefix, { segment: segment2, latest: begunAfter, latestOfOthers: 0 });
      else if (known.segment === segment2) known.latest = Math.max(known.latest, begunAfter);
      else if (begunAfter <= known.latest) known.latestOfOthers = Math.max(known.latestOfOthers, begunAfter);
      else branches.set(prefix, { segment: segment2, latest: begunAfter, latestOfOthers: known.latest });
    }
  }
  const isHandled = /* @__PURE__ */ __name(({ key, number }) => levelsOf(key).some(({ prefix, segment: segment2 }) => {
    const known = branches.get(prefix);
    return known && (known.segment === segment2 ? known.latestOfOthers : known.latest) >= number;
  }), "isHandled");
  const races = cancelledRaces(earlier);
  return (entry) => entry.state === "waiting" || (["failed", "cancelled"].includes(entry.state) || races.has(entry)) && !isHandled(entry);
}
__name(repeatedAfterRetry, "repeatedAfterRetry");
function cancelledRaces(earlier) {
  const cancelled = /* @__PURE__ */ new Set();
  const signalled = /* @__PURE__ */ new Map();
  const races = /* @__PURE__ */ new Set();
  for (const entry of earlier) {
    const { key, kind, state, value: winner = 0 } = entry;
    if (kind === "race") {
      const hasReturned = signalled.get(key)?.values().some((position) => position !== winner);
      if (cancelled.has(prefixOf(key, winner)) && !hasReturned) races.add(entry);
    } else if (state === "cancelled") for (const { prefix } of levelsOf(key)) cancelled.add(prefix);
    else if (kind === "signal" && state === "completed")
      for (const { prefix, segment: segment2, position } of levelsOf(key))
        signalled.getOrInsert(prefix + segment2, /* @__PURE__ */ new Set()).add(position);
  }
  return races;
}
__name(cancelledRaces, "cancelledRaces");

// src/functions/journal.js
var BATCH_BYTES_MAX = WRITE_BYTES_MAX - 128 * 1024;
var LOST_RESULTS = ["INVALID_OUTPUT", "RESULT_TOO_LARGE"];
var Journal = class {
  static {
    __name(this, "Journal");
  }
  /** The number of the last entry that was read. */
  seen = 0;
  /** The number of the last entry when the attempt began. */
  inherited = 0;
  /** The number of entries since the last restart. */
  size = 0;
  /** The entry with which the journal begins, if it is a restart. @type {JournalEntry | undefined} */
  restart;
  /** Why the function should clean up and end. @type {string | undefined} */
  stopping;
  /** Whether the run was paused when the cluster last answered. */
  isPaused = false;
  /** The number of the `started` or `waiting` entry of each step with effects, call and wait for a signal. @type {Map<string, number>} */
  begun = /* @__PURE__ */ new Map();
  #host;
  #signal;
  /** @type {Map<string, JournalEntry>} */
  #lastByKey = /* @__PURE__ */ new Map();
  /** The `waiting` entries below each branch, by its prefix. @type {Map<string, JournalEntry[]>} */
  #waitsByBranch = /* @__PURE__ */ new Map();
  /** By key. @type {Map<string, (entry: JournalEntry) => void>} */
  #listeners = /* @__PURE__ */ new Map();
  /** The prefixes of the branches with a failure or a cancel of an earlier run. @type {Set<string>} */
  #failedEarlier = /* @__PURE__ */ new Set();
  /** @type {QueuedWrite[]} */
  #queue = [];
  #isWriting = false;
  /**
   * @param {Pick<Host, 'sync'>} host
   * @param {AbortSignal} signal Ends all calls.
   */
  constructor(host, signal) {
    this.#host = host;
    this.#signal = signal;
  }
  /** Reads the whole journal, and forgets the entries that a retry of the run does again. */
  async load() {
    const earlier = (await this.#sync({ after: 0 }, this.#signal)).filter((entry) => entry.earlier);
    this.inherited = this.seen;
    const isRepeated = repeatedAfterRetry(earlier);
    for (const entry of earlier)
      if (this.last(entry.key) === entry && isRepeated(entry) && !this.hasLostResult(entry.key))
        this.#lastByKey.delete(entry.key);
  }
  /**
   * Whether a step has had its effects, and has failed only because its result could not be recorded.
   * @param {string} key
   */
  hasLostResult(key) {
    const { kind, error } = this.last(key) ?? {};
    return kind === "step" && this.begun.has(key) && LOST_RESULTS.includes(error?.code ?? "");
  }
  /** Whether a write is due or in flight. */
  get isWriting() {
    return this.#isWriting;
  }
  /** @param {string} key */
  last(key) {
    return this.#lastByKey.get(key);
  }
  lastEntries() {
    return this.#lastByKey.values();
  }
  /**
   * The entry that ends a wait. It arrives with the answer to a later write or poll.
   * @param {string} key
   * @returns {Promise<JournalEntry>}
   */
  endOf(key) {
    return new Promise((resolve2) => {
      const entry = this.last(key);
      if (entry && entry.state !== "waiting") resolve2(entry);
      else this.#listeners.set(key, resolve2);
    });
  }
  /**
   * The numbers of the `waiting` entries below a branch that are open or have taken a signal, except those that an
   * inner race has dropped.
   * @param {string} prefix
   */
  waitsBelow(prefix) {
    const entries = this.#waitsByBranch.get(prefix) ?? [];
    const newest = new Map(entries.map((entry) => [entry.key, entry]));
    return [...newest.values()].filter(({ key, kind }) => {
      const state = this.last(key)?.state;
      const matters = state === "waiting" || kind === "signal" && state === "completed";
      return matters && this.racesLostBy(key).length === 0;
    }).map(({ number }) => number);
  }
  /**
   * The recorded races that have a call below a loser.
   * @param {string} key
   */
  racesLostBy(key) {
    return levelsOf(key).flatMap(({ prefix, segment: segment2, position }) => {
      const fork = position === void 0 ? void 0 : this.last(prefix + segment2);
      return fork?.kind === "race" && fork.state === "completed" && (fork.value ?? 0) !== position ? [fork] : [];
    });
  }
  /**
   * Whether a retry may take the winner of a recorded race further than it got before.
   * @param {JournalEntry} race
   */
  mayContinue({ key, value = 0, earlier = false }) {
    return earlier && this.#failedEarlier.has(prefixOf(key, value));
  }
  /**
   * Returns the last entry of the key after the write, which the cluster may have replaced or already ended.
   * @param {Write} write
   * @returns {Promise<JournalEntry>}
   */
  write(write) {
    return new Promise((resolve2, reject) => {
      this.#queue.push({ ...write, resolve: resolve2, reject });
      if (!this.#isWriting) this.#writeAll();
    });
  }
  /**
   * Waits for new entries, but at most `wait` milliseconds.
   * @param {number} wait
   * @param {AbortSignal} signal
   */
  async poll(wait, signal) {
    await this.#sync({ after: this.seen, wait }, signal);
  }
  async #writeAll() {
    this.#isWriting = true;
    while (this.#queue.length > 0) {
      await nextTurn();
      const batch = this.#takeBatch();
      if (batch.length === 0) continue;
      await this.#send(batch).catch((error) => {
        for (const { reject } of [...batch, ...this.#queue.splice(0)]) reject(error);
      });
    }
    this.#isWriting = false;
  }
  #takeBatch() {
    const batch = [];
    let [taken, bytes] = [0, 0];
    for (const write of this.#queue) {
      if (!write.branch.isStopped) {
        if (this.#queue.length > 1) bytes += bytesOf(JSON.stringify(write.entry));
        if (batch.length === WRITTEN_MAX || batch.length > 0 && bytes > BATCH_BYTES_MAX) break;
        batch.push(write);
      }
      taken++;
    }
    this.#queue.splice(0, taken);
    return batch;
  }
  /** @param {QueuedWrite[]} batch */
  async #send(batch) {
    const after2 = this.seen;
    const drop = batch.flatMap((write) => write.drop?.() ?? []);
    const entries = batch.map(({ entry }) => entry);
    await this.#sync({ after: after2, entries, ...drop.length > 0 && { drop } }, this.#signal);
    for (const { entry, resolve: resolve2 } of batch) {
      const candidates = [this.last(entry.key), entry.kind === "restart" ? this.restart : void 0];
      const stored = candidates.find((candidate) => candidate && candidate.number > after2);
      if (!stored) throw finalError("JOURNAL_LOST", `the journal lacks ${entry.key}, which was just written`);
      resolve2(stored);
    }
  }
  /**
   * Sends a request, and reads on to the end of the journal.
   * @param {SyncRequest} request
   * @param {AbortSignal} signal
   */
  async #sync(request, signal) {
    let page = await this.#host.sync(request, signal);
    const entries = [...page.entries];
    for (let last = entries.at(-1); last && last.number < page.length; last = page.entries.at(-1)) {
      page = await this.#host.sync({ after: last.number }, signal);
      entries.push(...page.entries);
    }
    this.stopping ??= page.stopping;
    this.isPaused = page.paused ?? false;
    for (const entry of entries) if (entry.number > this.seen) this.#add(entry);
    return entries;
  }
  /** @param {JournalEntry} entry */
  #add(entry) {
    this.seen = entry.number;
    if (isRestart(entry)) {
      for (const index of [
        this.begun,
        this.#lastByKey,
        this.#waitsByBranch,
        this.#listeners,
        this.#failedEarlier
      ])
        index.clear();
      [this.restart, this.size] = [entry, 1];
      return;
    }
    this.size++;
    this.#lastByKey.set(entry.key, entry);
    if (entry.earlier && (entry.state === "failed" || entry.state === "cancelled"))
      for (const { prefix } of levelsOf(entry.key)) this.#failedEarlier.add(prefix);
    if (entry.state === "started" || entry.state === "waiting" && ["call", "signal"].includes(entry.kind))
      this.begun.set(entry.key, entry.number);
    if (entry.state !== "waiting") {
      this.#listeners.get(entry.key)?.(entry);
      this.#listeners.delete(entry.key);
      return;
    }
    for (const { prefix } of levelsOf(entry.key).slice(1)) {
      if (!this.#waitsByBranch.get(prefix)?.push(entry)) this.#waitsByBranch.set(prefix, [entry]);
    }
  }
};

// src/functions/meter.js
var MICROS = 1e6;
var AMOUNT_MAX = 1e6;
var Meter = class {
  static {
    __name(this, "Meter");
  }
  #host;
  #signal;
  /** What earlier attempts have reported. @type {Promise<number> | undefined} */
  #base;
  /** The highest total that earlier attempts have recorded, also in branches that wait. @type {number | undefined} */
  #recorded;
  /** The highest total that this attempt has read or recorded. */
  #promised = 0;
  /**
   * @param {Host} host
   * @param {AbortSignal} signal
   */
  constructor(host, signal) {
    this.#host = host;
    this.#signal = signal;
  }
  /**
   * @param {Branch} branch
   * @param {number} usd
   * @param {string} [key]
   */
  async spend(branch, usd, key) {
    if (typeof usd !== "number" || !(usd >= 0 && usd <= AMOUNT_MAX))
      throw misuse(`the amount of \`spend\` is ${usd}, but must be from 0 to ${AMOUNT_MAX} dollars`);
    const call = (
      /** @type {const} */
      { kind: "step", key, ignoresStop: true }
    );
    const { value } = await branch.record(
      { ...call, name: "spend", digest: digestOf(usd) },
      async (write) => {
        this.#recorded ??= highestTotal(branch.execution.journal);
        const base = await branch.send(this.#readBase());
        this.#promised = Math.max(base, this.#recorded, this.#promised) + Math.round(usd * MICROS);
        return write({ state: "completed", value: { usd, totalUsd: this.#promised / MICROS } });
      }
    );
    const total = Math.round(value.totalUsd * MICROS);
    this.#promised = Math.max(this.#promised, total);
    await branch.record({ ...call, name: "budget" }, async (write) => {
      const { budgets } = await branch.send(this.#reach(total));
      const used = budgets.find(({ spentUsd, limitUsd }) => spentUsd >= limitUsd);
      if (!used) return write({ state: "completed" });
      const amounts = `$${used.spentUsd} of $${used.limitUsd}`;
      const message = `the ${used.scope} budget of ${used.name} is used up (${amounts}): raise it, and retry the run`;
      return write({ state: "failed", error: { code: "BUDGET_EXCEEDED", message, retryable: false } });
    });
  }
  #readBase() {
    this.#base ??= this.#host.spend(0, this.#signal).then(({ stepUsd }) => Math.round(stepUsd * MICROS));
    return this.#base;
  }
  /** @param {number} total */
  async #reach(total) {
    return this.#host.spend(Math.max(0, total - await this.#readBase()) / MICROS, this.#signal);
  }
};
function highestTotal(journal) {
  const charges = journal.lastEntries().filter(({ key }) => /(^|\/)spend[#[][^/]*$/.test(key));
  return charges.reduce((total, { value }) => Math.max(total, Math.round(value?.totalUsd * MICROS) || 0), 0);
}
__name(highestTotal, "highestTotal");

// src/functions/unreached.js
var ALL = "*";
var COUNTED = "";
var KEEP_WAIT = "deploy code that keeps the old wait";
var KEEP_ORDER = "deploy code that keeps the branches and their order";
var Unreached = class {
  static {
    __name(this, "Unreached");
  }
  /** By key. @type {Map<string, Claim>} */
  claims = /* @__PURE__ */ new Map();
  /** The prefixes of the branches that have begun and not ended. @type {Set<string>} */
  live = /* @__PURE__ */ new Set();
  /** Whether a claim in another live branch casts no doubt, because that branch may wait for a lock. */
  trustsBranches = false;
  /** Whether the branches behind the limits have replayed. */
  hasScouted = false;
  #journal;
  /** The keys of the claims, by identity. @type {Map<string, Set<string>>} */
  #twins = /* @__PURE__ */ new Map();
  /** The claims with effects that other branches may have to wait for, by their explicit keys. @type {Map<string, Set<string>>} */
  #effects = /* @__PURE__ */ new Map();
  /** @type {Set<string>} */
  #excused = /* @__PURE__ */ new Set();
  /** By the prefix of a branch. @type {Map<string, Claim[]>} */
  #below = /* @__PURE__ */ new Map();
  /** By the sort of claim, the prefix and the lane. @type {Map<string, Lane>} */
  #lanes = /* @__PURE__ */ new Map();
  /** The keys of the effects of losers, by their race and identity. @type {Map<string, string>} */
  #lostEffects;
  /** By the prefix and the lane, the two calls with the highest reached `begunAfter`. @type {Map<string, Map<string, number>>} */
  #passed = /* @__PURE__ */ new Map();
  /** The number of the last failure that was read, by the prefix. @type {Map<string, number>} */
  #failed = /* @__PURE__ */ new Map();
  /** By key. @type {Map<string, Work>} */
  #doubtful = /* @__PURE__ */ new Map();
  /** The latest wait for each signal that the code has called. @type {Map<string, { key: string, begunAfter: number }>} */
  #lastWaits = /* @__PURE__ */ new Map();
  /** @param {Journal} journal As it is before the first call. */
  constructor(journal) {
    this.#journal = journal;
    this.#lostEffects = new Map(lostEffectsOf(journal));
    const lanes = /* @__PURE__ */ new Map();
    for (const claim of claimsOf(journal)) {
      this.claims.set(claim.key, claim);
      this.#twins.getOrInsert(claim.identity, /* @__PURE__ */ new Set()).add(claim.key);
      if (!claim.isSignal) this.#effects.getOrInsert(explicitKeysOf(claim.key), /* @__PURE__ */ new Set()).add(claim.key);
      for (const { prefix, segment: segment2 } of levelsOf(claim.key)) {
        this.#below.getOrInsert(prefix, []).push(claim);
        for (const lane of [ALL, laneOf(segment2)])
          lanes.getOrInsert(`${claim.isSignal}/${prefix}${lane}`, /* @__PURE__ */ new Map()).getOrInsert(segment2, []).push(claim);
      }
    }
    for (const [place, calls] of lanes) this.#lanes.set(place, [...calls]);
    if (this.claims.size > 0) for (const key of besideFailures([...journal.lastEntries()])) this.#excuse(key);
  }
  /** Keeps for the next execution what a scouting one has reached. */
  beginAgain() {
    [this.trustsBranches, this.hasScouted] = [false, true];
    this.live.clear();
    this.#doubtful.clear();
  }
  /**
   * Notes that the code has made a recorded call.
   * @param {JournalEntry} entry
   */
  reach({ key, kind, begunAfter = 0 }) {
    if (this.claims.size === 0) return;
    this.claims.delete(key);
    if (kind !== "race") this.#pass(key, begunAfter);
    if (kind === "signal") this.#noteWait(key, begunAfter);
  }
  /**
   * Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
   * @param {JournalEntry} entry
   */
  read({ key, kind, state, number, begunAfter = 0 }) {
    if (this.claims.size === 0 || kind === "race") return;
    const isFailure = state === "failed" || state === "cancelled";
    this.#pass(key, isFailure ? number : begunAfter);
    for (const { prefix } of isFailure ? levelsOf(key) : [])
      this.#failed.set(prefix, Math.max(this.#failed.get(prefix) ?? 0, number));
  }
  /**
   * The `begunAfter` of a new call.
   * @param {string} key
   */
  begunAfter(key) {
    const { seen, stopping } = this.#journal;
    if (this.claims.size === 0 || stopping !== void 0) return seen;
    return Math.min(...[false, true].map((isSignal) => this.#ahead(key, isSignal)?.passed ?? seen));
  }
  /**
   * Whether the journal has claims in or below a branch.
   * @param {string} prefix
   */
  hasClaims(prefix) {
    return this.#below.has(prefix);
  }
  /**
   * Gives up the claims of a branch that has lost a race, or may wait for a lock.
   * @param {string} prefix
   */
  forget(prefix) {
    for (const { key } of this.#below.get(prefix) ?? []) this.claims.delete(key);
  }
  /**
   * Notes an error that may have ended the overlapping calls of a branch.
   * @param {string} prefix
   */
  excuseOverlaps(prefix) {
    for (const { key } of this.#below.get(prefix) ?? [])
      if (key.includes("]", prefix.length)) this.#excuse(key);
  }
  /**
   * Notes a new wait or step with effects, and returns the doubt about it.
   * @param {string} key
   * @param {{ kind: string, digest?: string }} call
   * @returns {Doubt | undefined}
   */
  begin(key, call) {
    const { kind } = call;
    const work = workOf(key, call);
    for (const { prefix, segment: segment2 } of levelsOf(key).slice(0, -1)) {
      const fork = prefix + segment2;
      const old = (kind === "step" || kind === "call") && this.#lostEffects.get(`${fork}/${work.identity}`);
      if (old) {
        const reason2 = `has had its effects in a loser, so the new ${key} might repeat them`;
        return { key: old, reason: reason2, remedy: KEEP_ORDER };
      }
      const race = this.#journal.last(fork);
      if (!race || race.earlier || kind === "step" || key.includes("]", fork.length)) continue;
      const reason = `was won by a branch without the new wait ${key}, which would have no rival`;
      return { key: fork, reason, remedy: KEEP_ORDER };
    }
    if (this.claims.size === 0 || !["step", "call", "signal"].includes(kind)) return void 0;
    if (kind === "signal") this.#noteWait(key, Number.POSITIVE_INFINITY);
    const doubt = this.#doubtAbout(work);
    if (doubt) this.#doubtful.set(key, work);
    return doubt;
  }
  /** The oldest doubt that has not ended. */
  doubt() {
    for (const work of this.#doubtful.values()) {
      const doubt = this.#doubtAbout(work);
      if (doubt) return doubt;
      this.#doubtful.delete(work.key);
    }
    return void 0;
  }
  /**
   * Must be called before the function parks, and with `isFinal` before it returns or restarts.
   * @param {{ isFinal: boolean }} options
   * @returns {Doubt | undefined}
   */
  lostSignal({ isFinal }) {
    if (this.#journal.stopping !== void 0) return void 0;
    for (const claim of this.claims.values()) {
      const { key, number } = claim;
      if (!claim.isSignal) continue;
      if (isFinal ? this.#journal.last(key)?.state !== "completed" : key.includes("]")) continue;
      const later = this.#lastWaits.get(nameOf(key));
      if (later && later.begunAfter >= number && overlapOf(key, later.key)) return moved(key, later.key);
      if (isFinal && !this.#isPassed(claim))
        return { key, reason: "is no longer reached, so its signal would be lost", remedy: KEEP_WAIT };
    }
    return void 0;
  }
  /**
   * The index yields the last claim that lies ahead, but a renamed step is the first.
   * @param {Doubt} doubt
   */
  earliest(doubt) {
    const [work] = this.#doubtful.values();
    if (!work || work.isSignal || !this.#ahead(work.key, false)) return doubt;
    for (const claim of this.claims.values()) {
      const { key, isSignal } = claim;
      if (!(isSignal || this.#isPassed(claim) || this.#excused.has(key) || overlapOf(key, work.key)))
        return { ...doubt, key };
    }
    return doubt;
  }
  /**
   * @param {Work} work
   * @returns {Doubt | undefined}
   */
  #doubtAbout(work) {
    const { key, isSignal } = work;
    if (isSignal && this.#journal.stopping !== void 0) return void 0;
    const old = (isSignal ? void 0 : this.#ahead(key, false)?.claim.key) ?? this.#elsewhere(work);
    if (old === void 0) return void 0;
    if (isSignal) return moved(old, key);
    const reason = `has had its effects and is not reached, so the new ${key} might repeat them`;
    return doubtOf(
      old,
      key,
      reason,
      "deploy code that keeps the old key and adds new effects only behind it"
    );
  }
  /**
   * A twin, or a claim that another branch has not passed. Discards the others that it meets.
   * @param {Work} work
   */
  #elsewhere({ key, isSignal, identity }) {
    const twins = this.#twins.get(identity);
    const effects = isSignal ? [] : [this.#effects.get(""), this.#effects.get(explicitKeysOf(key))];
    for (const keys of [twins, ...effects])
      for (const old of keys ?? []) {
        const [claim, branch] = [this.claims.get(old), branchApart(old, key)];
        const isTrusted = this.trustsBranches && branch !== void 0 && this.live.has(branch);
        if (claim && !isTrusted && (keys === twins || branch && this.#isDue(claim, branch))) return old;
        keys?.delete(old);
      }
    return void 0;
  }
  /**
   * @param {Claim} claim
   * @param {string} branch
   */
  #isDue(claim, branch) {
    return !this.#excused.has(claim.key) && !this.#isPassed(claim, branch, true);
  }
  /**
   * A claim that cannot run beside this call, with the number that its branch has passed.
   * @param {string} key
   * @param {boolean} isSignal
   */
  #ahead(key, isSignal) {
    for (const { prefix, segment: segment2, position } of levelsOf(key).reverse()) {
      const own = laneOf(segment2);
      for (const lane of own ? [COUNTED, own] : [ALL]) {
        const found = this.#lastClaim(prefix, lane, isSignal, position === void 0 ? void 0 : segment2);
        if (!found) continue;
        const passed = this.#passedBeside(prefix, found.segment, lane.endsWith("]"));
        return { claim: found.claim, passed: Math.max(passed, this.#failed.get(prefix) ?? 0) };
      }
    }
    return void 0;
  }
  /**
   * Discards the reached and passed claims that it meets, so all searches together take linear time.
   * @param {string} prefix
   * @param {string} lane
   * @param {boolean} isSignal
   * @param {string | undefined} openFork
   */
  #lastClaim(prefix, lane, isSignal, openFork) {
    const calls = this.#lanes.get(`${isSignal}/${prefix}${lane}`) ?? [];
    const isOwnKey = lane.endsWith("]");
    const counts = /* @__PURE__ */ __name((claim) => this.claims.has(claim.key) && (isOwnKey || !this.#excused.has(claim.key)) && !this.#isPassed(claim, prefix, isOwnKey), "counts");
    for (let index = calls.length - 1; index >= 0; index--) {
      const [segment2, claims] = calls[index];
      while (claims.length > 0 && !counts(claims[claims.length - 1])) claims.pop();
      if (claims.length === 0) calls.splice(index, 1);
      else if (segment2 !== openFork) return { segment: segment2, claim: claims[claims.length - 1] };
    }
    return void 0;
  }
  /**
   * @param {Claim} claim
   * @param {string} [branch] Only the entries in or below it count.
   * @param {boolean} [isOwnKey]
   */
  #isPassed({ key, number }, branch = "", isOwnKey = false) {
    return levelsOf(key).some(
      ({ prefix, segment: segment2 }) => prefix.length >= branch.length && this.#passedBeside(prefix, segment2, isOwnKey) >= number
    );
  }
  /**
   * The highest `begunAfter` of a branch's other calls.
   * @param {string} prefix
   * @param {string} segment
   * @param {boolean} isOwnKey Whether calls with other explicit keys do not count.
   */
  #passedBeside(prefix, segment2, isOwnKey) {
    const own = laneOf(segment2);
    let passed = 0;
    for (const lane of isOwnKey && own ? [COUNTED, own] : [ALL])
      for (const [call, number] of this.#passed.get(prefix + lane) ?? [])
        if (call !== segment2) passed = Math.max(passed, number);
    return passed;
  }
  /**
   * @param {string} key
   * @param {number} number
   */
  #pass(key, number) {
    for (const { prefix, segment: segment2 } of levelsOf(key))
      for (const lane of [ALL, laneOf(segment2)]) {
        const calls = this.#passed.getOrInsert(prefix + lane, /* @__PURE__ */ new Map());
        calls.set(segment2, Math.max(calls.get(segment2) ?? 0, number));
        if (calls.size > 2)
          calls.delete([...calls].reduce((one, other) => other[1] < one[1] ? other : one)[0]);
      }
  }
  /**
   * @param {string} key
   * @param {number} begunAfter
   */
  #noteWait(key, begunAfter) {
    const name = nameOf(key);
    if (begunAfter >= (this.#lastWaits.get(name)?.begunAfter ?? 0))
      this.#lastWaits.set(name, { key, begunAfter });
  }
  /** @param {string} key */
  #excuse(key) {
    this.#excused.add(key);
    if (this.claims.get(key)?.isSignal) this.claims.delete(key);
  }
};
function moved(old, key) {
  const reason = `is no longer reached, so the new wait ${key} would miss its signal`;
  return doubtOf(old, key, reason, KEEP_WAIT);
}
__name(moved, "moved");
function doubtOf(old, key, reason, remedy) {
  const overlap = overlapOf(old, key);
  return {
    key: old,
    reason,
    remedy: overlap === "key" ? `${remedy}, with no lock around these calls` : remedy,
    overlap
  };
}
__name(doubtOf, "doubtOf");
function* claimsOf(journal) {
  for (const [key, number] of journal.begun) {
    const entry = journal.last(key);
    if (!entry || journal.racesLostBy(key).length > 0) continue;
    if (entry.kind !== "signal" || entry.state === "waiting" || entry.state === "completed")
      yield { ...workOf(key, entry), number };
  }
}
__name(claimsOf, "claimsOf");
function* lostEffectsOf(journal) {
  for (const key of journal.begun.keys()) {
    const entry = journal.last(key);
    if (!entry || entry.kind === "signal") continue;
    for (const race of journal.racesLostBy(key))
      if (!journal.mayContinue(race)) yield [`${race.key}/${workOf(key, entry).identity}`, key];
  }
}
__name(lostEffectsOf, "lostEffectsOf");
function besideFailures(entries) {
  if (!entries.some(({ key, error }) => error && key.includes("]"))) return /* @__PURE__ */ new Set();
  const counted = /* @__PURE__ */ new Map();
  const groups = entries.map(
    ({ key }) => levelsOf(key).flatMap(({ prefix, segment: segment2 }) => {
      const count = counted.get(prefix) ?? 0;
      if (laneOf(segment2)) return [`${prefix}${count}`];
      counted.set(prefix, count + 1);
      return [];
    })
  );
  const failed = new Set(groups.filter((_, at) => entries[at].error).flat());
  return new Set(
    entries.filter((_, at) => groups[at].some((group) => failed.has(group))).map(({ key }) => key)
  );
}
__name(besideFailures, "besideFailures");
function workOf(key, { kind, digest = "" }) {
  if (kind === "signal") return { key, isSignal: true, identity: nameOf(key) };
  return { key, isSignal: false, identity: `${nameOf(key)}/${digest}` };
}
__name(workOf, "workOf");
function explicitKeysOf(key) {
  return levelsOf(key).map(({ segment: segment2 }) => laneOf(segment2)).join("");
}
__name(explicitKeysOf, "explicitKeysOf");
function branchApart(old, key) {
  const [ones, others] = [old.split("/"), key.split("/")];
  const index = ones.findIndex((segment2, at) => at < others.length && segment2 !== others[at]);
  return index % 2 === 1 ? `${ones.slice(0, index + 1).join("/")}/` : void 0;
}
__name(branchApart, "branchApart");
function overlapOf(old, key) {
  const [ones, others] = [old.split("/"), key.split("/")];
  const index = others.findIndex((segment2, at) => at < ones.length && segment2 !== ones[at]);
  if (index % 2 === 1) return "branch";
  return index >= 0 && laneOf(others[index]) ? "key" : void 0;
}
__name(overlapOf, "overlapOf");
function nameOf(key) {
  return key.slice(key.lastIndexOf("/") + 1).split(/[#[]/, 1)[0];
}
__name(nameOf, "nameOf");
function laneOf(segment2) {
  return segment2.endsWith("]") ? segment2.slice(segment2.indexOf("[")) : COUNTED;
}
__name(laneOf, "laneOf");

// src/functions/execution.js
var WATCH_DELAY = 20;
var WATCH_WAIT = 2e4;
var LINGER_ENTRIES_MIN = 100;
var LINGER_MAX = 5e3;
async function execute(host, body) {
  const life = new TimeLimit(Number.POSITIVE_INFINITY, host.context.signal);
  const journal = new Journal(host, life.signal);
  const meter = new Meter(host, life.signal);
  try {
    if (host.hasEntries) await journal.load();
    for (let unreached = new Unreached(journal); ; ) {
      const ending = await new Execution(host, journal, meter, unreached).run(body);
      if (ending.type === "scouted") unreached.beginAgain();
      else if (ending.type === "restarted") unreached = new Unreached(journal);
      else return ending;
    }
  } catch (error) {
    return { type: "aborted", error };
  } finally {
    life.abort();
  }
}
__name(execute, "execute");
var Execution = class {
  static {
    __name(this, "Execution");
  }
  /** @type {Set<Branch>} */
  busy = /* @__PURE__ */ new Set();
  /** The `waiting` entries that branches await. @type {Set<JournalEntry>} */
  waits = /* @__PURE__ */ new Set();
  /** The functions of steps that have not ended. @type {Set<Promise<unknown>>} */
  steps = /* @__PURE__ */ new Set();
  /** Whether calls may overlap. */
  hasExplicitKeys = false;
  /** The keys of the failures of an earlier run that the function has read. @type {string[]} */
  keptFailures = [];
  /** For each open fork, a function that begins its branches up to the last with claims, if any. @type {Set<() => boolean>} */
  limits = /* @__PURE__ */ new Set();
  /** Whether branches have begun before their turn. */
  isScouting = false;
  /** How the execution ends as soon as no step with effects runs. @type {Outcome | undefined} */
  suspension;
  #root = new Branch(this);
  #life = new AbortController();
  /** @type {PromiseWithResolvers<Ending>} */
  #ending = Promise.withResolvers();
  #isOver = false;
  /** Whether the suspension can wait for all running steps. */
  #isHandover = true;
  #isReviewDue = false;
  #isWatching = false;
  #isLingering = false;
  /** The last number of the journal when the execution last lingered. */
  #lingeredAt = -1;
  /**
   * @param {Host} host
   * @param {Journal} journal
   * @param {Meter} meter
   * @param {Unreached} unreached
   */
  constructor(host, journal, meter, unreached) {
    this.host = host;
    this.journal = journal;
    this.meter = meter;
    this.unreached = unreached;
  }
  /** Whether each call without a recorded result blocks. */
  get isDry() {
    return this.host.isDry || this.isScouting;
  }
  /** @param {FunctionBody} body */
  async run(body) {
    const { context, task } = this.host;
    const forget = onAbort(context.signal, () => this.abort(context.signal.reason));
    const input = copied(this.journal.restart ? this.journal.restart.value ?? null : task.payload);
    this.#root.run((branch) => body(input, new Flow(branch))).then((result) => this.#endWith(result));
    const ending = await this.#ending.promise;
    forget();
    if (context.signal.aborted) await Promise.allSettled(this.steps);
    return ending;
  }
  /**
   * Only the first ending counts.
   * @param {Ending} ending
   */
  end(ending) {
    if (this.#isOver) return;
    this.#isOver = true;
    if (ending.type !== "returned" && ending.type !== "threw")
      this.#root.stop(this.host.context.signal.reason);
    if (this.#isWatching || this.#isLingering) this.#life.abort();
    this.#ending.resolve(ending);
  }
  /** @param {unknown} error */
  abort(error) {
    this.end({ type: "aborted", error });
  }
  /**
   * Ends the attempt of a function that continues later. An interrupted step with effects would then fail it.
   * @param {Outcome} outcome
   */
  suspend(outcome) {
    this.suspension ??= outcome;
    this.#isHandover &&= outcome.type === "parked";
    const isAwaited = /* @__PURE__ */ __name((branch) => branch.effectCount > 0 || this.#isHandover && branch.stepCount > 0, "isAwaited");
    if (!this.busy.values().some(isAwaited)) this.end(this.suspension);
    return never();
  }
  /**
   * The ending before any step of a paused run, or before a step with effects on a worker that drains.
   * @param {boolean} hasEffects
   * @returns {Outcome | undefined}
   */
  handover(hasEffects) {
    const { seen, inherited, stopping, isPaused } = this.journal;
    const mustLeave = isPaused || hasEffects && this.host.isLeaving?.();
    const mayLeave = mustLeave && stopping === void 0 && seen > inherited;
    return mayLeave ? { type: "parked", seen: inherited } : void 0;
  }
  /**
   * Pauses the run.
   * @param {Doubt} doubt
   */
  diverge(doubt) {
    const { key, reason, remedy } = this.unreached.earliest(doubt);
    return this.suspend({
      type: "diverged",
      key,
      message: `${key} ${reason}: ${remedy}, and resume the run`
    });
  }
  /** Must be called before an unreached claim pauses the run. Returns whether later branches may reach it. */
  scout() {
    const { unreached } = this;
    if (this.isScouting || unreached.hasScouted) return this.isScouting;
    const earlier = new Set(unreached.live);
    this.isScouting = true;
    this.isScouting = [...this.limits].filter((lift) => lift()).length > 0;
    if (this.isScouting) this.#superviseScouting(earlier).catch((error) => this.abort(error));
    return this.isScouting;
  }
  /** Called after each change of `busy`. */
  scheduleReview() {
    if (this.#isReviewDue || this.busy.size > 0 && this.waits.size === 0 && !this.suspension) return;
    this.#isReviewDue = true;
    defer(() => {
      this.#isReviewDue = false;
      if (!this.#isOver && !this.isScouting) this.#review().catch((error) => this.abort(error));
    });
  }
  /** @param {Set<string>} earlier The prefixes of the branches that have begun in their turn. */
  async #superviseScouting(earlier) {
    const { busy, unreached } = this;
    for (let count = 0; count < DOUBTS.looksMax && !this.#isOver; count++) {
      await sleep(DOUBTS.interval, this.#life.signal);
      if (unreached.claims.size === 0 || !(busy.size > 0 || this.hasExplicitKeys)) break;
    }
    if (this.#isOver) return;
    for (const prefix of busy.size > 0 ? unreached.live.difference(earlier) : []) unreached.forget(prefix);
    this.end({ type: "scouted" });
  }
  /** @param {Result} result */
  #endWith(result) {
    if (this.suspension) return this.end(this.suspension);
    if (this.isScouting) return this.end({ type: "scouted" });
    if (result.type === "threw") return this.end({ type: "threw", error: this.#explain(result.error) });
    const lost = this.unreached.lostSignal({ isFinal: true });
    if (lost) this.diverge(lost);
    else this.end(result);
  }
  /**
   * Says why a retry of the run has not repeated the failure that ends the function.
   * @param {unknown} thrown
   */
  #explain(thrown) {
    const error = this.keptFailures.length > 0 && findTaskError(thrown);
    if (!error || Object.values(noVerdictOf(error)).some(Boolean)) return thrown;
    const { code, retryable } = error;
    const isKept = error instanceof StepError && this.keptFailures.includes(error.key);
    const key = isKept ? error.key : (
      /** @type {string} */
      this.keptFailures.at(-1)
    );
    const reason = this.journal.hasLostResult(key) ? "it has had its effects: let the function catch this error, and retry again" : "the function has recorded further steps after that failure: use `orc runs rerun`, which begins with an empty journal";
    const message = `${error.message}. The retry has not repeated ${key}, because ${reason}`;
    if (isKept) return new StepError(error.key, { code, message });
    const isReplaced = this.journal.lastEntries().every(({ earlier }) => earlier);
    return isReplaced ? new TaskError(code, message, { retryable, cause: thrown }) : thrown;
  }
  async #review() {
    if (this.suspension) return void this.suspend(this.suspension);
    if (this.busy.size > 0) return this.#watch();
    if (this.#isLingering) return;
    const time = this.#lingerTime();
    if (time > 0) return this.#linger(time);
    const lost = !this.host.isDry && this.unreached.lostSignal({ isFinal: false });
    if (!lost) this.end({ type: "parked", seen: this.journal.seen });
    else if (!this.scout()) this.diverge(lost);
  }
  async #watch() {
    if (this.#isWatching || this.host.isDry) return;
    this.#isWatching = true;
    const isNeeded = /* @__PURE__ */ __name(() => !this.#isOver && this.busy.size > 0 && this.waits.size > 0, "isNeeded");
    while (isNeeded()) {
      const { seen } = this.journal;
      await sleep(WATCH_DELAY, this.#life.signal);
      if (isNeeded() && this.journal.seen === seen) await this.journal.poll(WATCH_WAIT, this.#life.signal);
    }
    this.#isWatching = false;
  }
  #lingerTime() {
    const { size, seen } = this.journal;
    if (size < LINGER_ENTRIES_MIN || seen === this.#lingeredAt || this.host.draining.aborted) return 0;
    const time = Math.min(size, LINGER_MAX);
    const end = this.host.now() + time;
    for (const { kind, until = "" } of this.waits)
      if (kind !== "sleep" || Date.parse(until) <= end) return time;
    return 0;
  }
  /** @param {number} time */
  async #linger(time) {
    this.#isLingering = true;
    this.#lingeredAt = this.journal.seen;
    const limit = new TimeLimit(Number.POSITIVE_INFINITY, this.#life.signal, this.host.draining);
    try {
      await this.journal.poll(time, limit.signal);
    } catch (error) {
      if (!limit.signal.aborted) throw error;
    } finally {
      limit.release();
    }
    this.#isLingering = false;
    this.scheduleReview();
  }
};

// src/functions/dry-run.js
async function dryRun(body, source, { client, timeout = Number.POSITIVE_INFINITY, signal } = {}) {
  const limit = new TimeLimit(timeout, signal);
  const refuse = /* @__PURE__ */ __name(() => Promise.reject(finalError("INTERNAL", "a dry run executes nothing")), "refuse");
  const host = {
    ...source,
    context: detachedContext({ signal: limit.signal, client }),
    hasEntries: true,
    isDry: true,
    spend: refuse,
    pause: refuse,
    now: Date.now,
    draining: AbortSignal.abort()
  };
  const outcome = await execute(host, body);
  limit.release();
  signal?.throwIfAborted();
  if (outcome.type !== "aborted" || !limit.signal.aborted) return outcome;
  const message = `the replay did not end within ${timeout} ms: move slow work into a step`;
  return { ...outcome, error: finalError("DEADLINE_EXCEEDED", message) };
}
__name(dryRun, "dryRun");
function detachedContext({ signal, client, log = /* @__PURE__ */ __name(() => {
}, "log") }) {
  const deadline = new Date(Date.now() + 36e5);
  const attempt = { attempt: 1, attemptsMax: 1, deadline, credential: void 0 };
  return { ...attempt, signal, log, heartbeat() {
  }, client: (
    /** @type {Client} */
    client
  ) };
}
__name(detachedContext, "detachedContext");

// src/functions/check.js
var LIVE = ["blocked", "queued", "running", "retrying"];
async function checkFunctions(client, functions, { timeout = 6e4, signal } = {}) {
  if (typeof functions?.[Symbol.iterator] !== "function")
    throw usage("checkFunctions needs a list, as in `checkFunctions(client, [newsletter])`");
  const report = { checked: 0, problems: [] };
  for (const { name, body } of functions) {
    for await (const { id, runId } of client.tasks.list({ action: name, status: LIVE, signal })) {
      try {
        const problem = await replay(client, id, body, { timeout, signal });
        report.checked++;
        if (problem) report.problems.push({ function: name, runId, taskId: id, ...problem });
      } catch (error) {
        if (!hasCode(error, "NOT_FOUND")) throw error;
      }
    }
  }
  return report;
}
__name(checkFunctions, "checkFunctions");
async function replay(client, id, body, options) {
  const { name, action, payload, runId, ...rest } = await client.tasks.get(id, { signal: options.signal });
  const { stepId } = (
    /** @type {{ stepId?: string }} */
    rest
  );
  const route = path`/tasks/${id}/journal`;
  const firstPage = await client.request("GET", route, { signal: options.signal });
  const { input = payload } = firstPage;
  const task = { id, name, action, payload: input, runId: runId ?? void 0, stepId };
  let readError;
  const sync = /* @__PURE__ */ __name(async ({ after: after2 }, signal) => {
    if (after2 === 0) return firstPage;
    return client.request("GET", route, { query: { after: after2 }, signal }).catch((error) => {
      readError = error;
      throw error;
    });
  }, "sync");
  const outcome = await dryRun(body, { task, sync }, { ...options, client });
  if (readError) throw readError;
  if (outcome.type === "diverged")
    return { code: "JOURNAL_DIVERGED", key: outcome.key, message: outcome.message };
  if (outcome.type === "returned" || outcome.type === "parked") return void 0;
  if (findTaskError(outcome.error) instanceof StepError) return void 0;
  const { code, message } = describeFailure(outcome.error).error;
  return { code, message };
}
__name(replay, "replay");

// src/functions/definition.js
init_errors();

// src/functions/handler.js
init_errors();
init_time();

// src/worker/questions.js
init_errors();
var ASKER = /* @__PURE__ */ Symbol("asker");
async function ask(context, question) {
  const asker = context?.[ASKER];
  if (!asker) throw usage("ask needs the context of a handler, as in `ask(context, { prompt })`");
  if (asker.hasFlow) {
    const message = "`ask` would interrupt the function's other steps: use `flow.ask`, outside a step";
    throw new TaskError("FLOW_MISUSED", message, { retryable: false });
  }
  const request = { body: { token: asker.ref.token, question }, signal: context.signal };
  const asked = asker.client.request("POST", path`/tasks/${asker.ref.taskId}/questions`, request);
  asker.sent = Promise.allSettled([asker.sent, asked]);
  const { answer } = await asked;
  if (answer) return answer;
  await asker.sent;
  const parked = new TaskError("TASK_PARKED", "the task gave up its slot to wait for an answer", {
    retryable: false
  });
  asker.park?.(parked);
  throw parked;
}
__name(ask, "ask");

// src/functions/handler.js
var RESEND_PAUSE = 250;
async function withFlow(context, body) {
  const asker = (
    /** @type {AskingContext} */
    context?.[ASKER]
  );
  if (!asker?.lease || typeof body !== "function")
    throw usage("withFlow needs the context of a handler, as in `withFlow(context, (input, flow) => \u2026)`");
  const lease = asker.lease(context);
  asker.hasFlow = true;
  const outcome = await execute(hostOf(context, asker, lease), body);
  asker.hasFlow = false;
  switch (outcome.type) {
    case "returned":
      return (
        /** @type {Output} */
        outcome.value
      );
    case "threw":
      throw outcome.error;
    case "aborted":
      lease.fail(outcome.error);
      break;
    case "diverged":
      lease.fail(finalError("JOURNAL_DIVERGED", outcome.message), { wait: "resume" });
      break;
    case "parked":
      lease.fail(finalError("TASK_PARKED", "the function waits without a slot"), {
        wait: "journal",
        seen: outcome.seen
      });
  }
  return never();
}
__name(withFlow, "withFlow");
function hostOf(context, { client, ref }, { task, hasEntries, secrets, outlet, restartClock }) {
  const headers = { "content-type": "application/json" };
  async function post(route, fields, signal) {
    const body = JSON.stringify({ token: ref.token, ...fields });
    for (; ; ) {
      if (fields.entries) restartClock();
      try {
        return await client.request("POST", route, { body, headers, wait: fields.wait, signal });
      } catch (error) {
        if (!(error instanceof OrcError)) throw error;
        if (isRefusal(error)) throw failureOf(error, fields.entries);
      }
      await sleep(RESEND_PAUSE, signal);
    }
  }
  __name(post, "post");
  return {
    task,
    context,
    hasEntries,
    secrets,
    sync: /* @__PURE__ */ __name((request, signal) => post(path`/tasks/${ref.taskId}/journal`, request, signal), "sync"),
    spend: /* @__PURE__ */ __name((costUsd, signal) => post(path`/tasks/${ref.taskId}/spending`, { costUsd }, signal), "spend"),
    pause: sleep,
    now: /* @__PURE__ */ __name(() => Date.now() + outlet.clockOffset, "now"),
    draining: outlet.drain.signal,
    // A task without a run cannot park.
    isLeaving: /* @__PURE__ */ __name(() => outlet.drain.signal.aborted && Boolean(task.runId), "isLeaving")
  };
}
__name(hostOf, "hostOf");
function failureOf(refusal2, entries = []) {
  const { code, message, status } = refusal2;
  const retryable = status === 401 || status === 403 || hasCode(refusal2, "STALE_ATTEMPT");
  const keys = entries.slice(0, 3).map(({ key }) => key);
  const subject = keys.length > 0 ? `${keys.join(", ")}${entries.length > 3 ? ", \u2026" : ""} was not recorded: ` : "";
  return new TaskError(code, subject + message, { retryable });
}
__name(failureOf, "failureOf");

// src/functions/definition.js
var STEP_FIELDS = ["calls", "timeout", "retry", "labels"];
function defineFunction(name, body, options = {}) {
  if (typeof name !== "string" || name === "" || typeof body !== "function")
    throw usage("a function needs a name and a body, as in (name, async (input, flow) => \u2026)");
  const { workflow, step, cancelGrace = "30s", ...fields } = options;
  const unknown = Object.keys(fields).find((field) => !STEP_FIELDS.includes(field));
  if (unknown)
    throw usage(`the function ${name} has no option \`${unknown}\`: put it into \`workflow\` or \`step\``);
  const main = { id: "main", action: name, with: "${{ inputs }}", ...fields, cancelGrace, ...step };
  return {
    name,
    body,
    definition: { name, ...workflow, steps: [main] },
    handler: /* @__PURE__ */ __name((_task, context) => withFlow(context, body), "handler")
  };
}
__name(defineFunction, "defineFunction");

// src/functions/testing/function-test.js
init_errors();

// src/worker/stored-values.js
init_errors();
var VALUES = /* @__PURE__ */ Symbol("values");
var FILE = "value.json";
var BLOCK = 512;
var [MODE, OWNER, GROUP, SIZE, TIME, CHECKSUM, TYPE, MAGIC] = [100, 108, 116, 124, 136, 148, 156, 257];
var [encoder4, decoder2] = [new TextEncoder(), new TextDecoder()];
async function storeValue(context, value) {
  const [json, values] = [
    toJson(value) ?? "null",
    /** @type {TestContext} */
    context?.[VALUES]
  ];
  if (values) {
    const id2 = `art_${values.size}`;
    values.set(id2, json);
    return { id: id2, sha256: "0".repeat(64), bytes: encoder4.encode(json).length };
  }
  const { client, ref } = askerOf(context);
  const { id, sha256, bytes } = await client.request("POST", path`/tasks/${ref.taskId}/artifacts`, {
    query: { token: ref.token, name: `value-${randomId()}` },
    headers: { "content-type": "application/octet-stream" },
    body: pack(encoder4.encode(json)),
    signal: context.signal
  });
  return { id, sha256, bytes };
}
__name(storeValue, "storeValue");
async function fetchValue(context, reference) {
  const values = (
    /** @type {TestContext} */
    context?.[VALUES]
  );
  const json = values?.get(reference?.id);
  if (json) return JSON.parse(json);
  if (values) throw usage("fetchValue needs a reference that `storeValue` has returned in this test");
  const asker = askerOf(context);
  if (typeof reference?.id !== "string") throw usage("fetchValue needs a reference from `storeValue`");
  const download = /* @__PURE__ */ __name((client) => client.request("GET", path`/artifacts/${reference.id}/content`, { signal: context.signal }), "download");
  const archive = await download(context.client).catch((error) => {
    if (!hasCode(error, "FORBIDDEN")) throw error;
    return download(asker.client);
  });
  const text = /* @__PURE__ */ __name((start2, length) => decoder2.decode(archive.subarray(start2, start2 + length)), "text");
  if (text(0, FILE.length + 1) !== `${FILE}\0`)
    throw usage(`the artifact ${reference.id} is not from \`storeValue\``);
  return JSON.parse(text(BLOCK, Number.parseInt(text(SIZE, TIME - SIZE), 8)));
}
__name(fetchValue, "fetchValue");
function askerOf(context) {
  const asker = context?.[ASKER];
  if (!asker)
    throw usage("the first argument must be the context of a handler, as in `storeValue(context, value)`");
  return asker;
}
__name(askerOf, "askerOf");
function pack(content) {
  const archive = new Uint8Array((Math.ceil(content.length / BLOCK) + 3) * BLOCK);
  const put = /* @__PURE__ */ __name((offset, text) => archive.set(encoder4.encode(text), offset), "put");
  const octal = /* @__PURE__ */ __name((number, digits) => `${number.toString(8).padStart(digits, "0")}\0`, "octal");
  put(0, FILE);
  put(MODE, octal(420, 7));
  put(OWNER, octal(0, 7));
  put(GROUP, octal(0, 7));
  put(SIZE, octal(content.length, 11));
  put(TIME, octal(0, 11));
  put(CHECKSUM, " ".repeat(8));
  put(TYPE, "0");
  put(MAGIC, "ustar\x0000");
  const checksum = archive.subarray(0, BLOCK).reduce((sum, byte) => sum + byte, 0);
  put(CHECKSUM, octal(checksum, 6));
  archive.set(content, BLOCK);
  return archive;
}
__name(pack, "pack");

// src/functions/testing/determinism.js
var SHOWN_LENGTH_MAX = 200;
var Determinism = class {
  static {
    __name(this, "Determinism");
  }
  #subject;
  /** The first call that was seen at each place. @type {Map<string, ObservedCall>} */
  #calls = /* @__PURE__ */ new Map();
  /** The first difference between two executions. @type {string | undefined} */
  #difference;
  /** The calls of the execution that is not dry. */
  #live = this.#trace();
  /** The entries up to this number come from other code, which this version may leave out. */
  #inherited;
  /** The number of the last entry that a replay has had. */
  #replayed;
  /** @param {{ body: FunctionBody, journal: MemoryJournal, task: () => AssignedTask, client?: Client, quick?: boolean }} subject */
  constructor(subject) {
    this.#subject = subject;
    this.#inherited = this.#replayed = subject.journal.length;
  }
  /** An execution that is not dry begins. */
  begin() {
    this.#live = this.#trace();
  }
  /** @param {ObservedCall} call */
  observe(call) {
    this.#live.observe(call);
  }
  /** Replays the function as if it had been interrupted after each new entry. */
  async afterEntries() {
    const { journal, quick } = this.#subject;
    const discarded = journal.length - journal.entries.length;
    while (this.#replayed < journal.length) {
      if (quick && journal.entries.length < 2 * (this.#replayed - discarded)) return;
      this.#replayed = quick ? journal.length : this.#replayed + 1;
      const { keys, outcome } = await this.#replay(this.#replayed);
      if (outcome.type !== "returned" && outcome.type !== "threw") continue;
      const entries = journal.entries.slice(0, this.#replayed - discarded).filter(({ key }) => !key.includes("]"));
      const inherited = new Set(
        entries.filter(({ number }) => number <= this.#inherited).map(({ key }) => key)
      );
      this.#requireCalls(
        keys,
        entries.map(({ key }) => key).filter((key) => !inherited.has(key))
      );
    }
  }
  /** @param {Outcome} outcome Of the execution that is not dry. */
  async judge(outcome) {
    if (this.#difference) fail(this.#difference);
    if (outcome.type === "aborted" && isNotDeterministic(outcome.error)) throw outcome.error;
    if (outcome.type === "aborted" || outcome.type === "diverged") return;
    await this.afterEntries();
    if (outcome.type !== "parked" || outcome.seen === this.#subject.journal.length)
      await this.atRest(outcome);
    if (outcome.type !== "parked") await this.#reverse(outcome);
  }
  /**
   * Lets the last of overlapping calls end first. Any other replay ends them in the order in which they begin.
   * @param {Outcome} outcome
   */
  async #reverse(outcome) {
    const { body, journal, task, client } = this.#subject;
    const keyed = journal.entries.filter(({ key }) => key.includes("]"));
    if (keyed.length === 0 || keyed.some(({ error }) => error)) return;
    const sync = /* @__PURE__ */ __name(async ({ after: after2 }) => journal.read(after2, journal.length), "sync");
    const replayed = await dryRun(body, { task: task(), sync, pace: lastFirst() }, { client });
    if (textOf(outcome) === textOf(replayed)) return;
    const [first, second] = [outcome, replayed].map((each) => textOf(each).slice(0, SHOWN_LENGTH_MAX));
    const difference = `the function ${first}, but a replay whose overlapping calls ended in another order ${second}`;
    fail(difference, "to take the first result, use `flow.race`");
  }
  /**
   * With no step in flight, a replay must get exactly as far.
   * @param {Outcome} [outcome] Absent before a restart.
   */
  async atRest(outcome) {
    const { keys, outcome: replayed } = await this.#replay(this.#subject.journal.length);
    const live = this.#live.keys;
    const added = [...keys].find((key) => !live.has(key));
    if (added) fail(`a replay called ${added}, which the execution before it did not`);
    if (outcome?.type === "parked" && replayed.type === "parked") return;
    this.#requireCalls(keys, [...live]);
    if (!outcome || textOf(outcome) === textOf(replayed)) return;
    const [first, second] = [outcome, replayed].map((each) => textOf(each).slice(0, SHOWN_LENGTH_MAX));
    fail(`after ${[...live].at(-1) ?? "its start"}, the function ${first}, but a replay ${second}`);
  }
  /**
   * @param {Set<string>} called By a replay.
   * @param {string[]} expected
   */
  #requireCalls(called, expected) {
    const winners = new Map(
      this.#subject.journal.entries.filter(({ kind }) => kind === "race").map(({ key, value }) => [key, value])
    );
    const hasLost = /* @__PURE__ */ __name((key) => levelsOf(key).some(({ prefix, segment: segment2, position }) => {
      const winner = winners.get(prefix + segment2);
      return winner !== void 0 && position !== void 0 && position !== winner;
    }), "hasLost");
    const missed = expected.find((key) => !called.has(key) && !hasLost(key));
    if (missed) fail(`a replay did not call ${missed}`);
  }
  /** @param {number} length */
  async #replay(length) {
    const { body, journal, task, client } = this.#subject;
    const { keys, observe } = this.#trace();
    const sync = /* @__PURE__ */ __name(async ({ after: after2 }) => journal.read(after2, length), "sync");
    const outcome = await dryRun(body, { task: task(), sync, observe }, { client });
    if (this.#difference) fail(this.#difference);
    return { keys, outcome };
  }
  /** Follows one execution. Calls with explicit keys may come in any order. */
  #trace() {
    const keys = /* @__PURE__ */ new Set();
    const observe = /* @__PURE__ */ __name((call) => {
      const { prefix, key, position } = call;
      keys.add(key);
      if (position !== void 0) this.#compare(`${prefix}${position}`, call);
      this.#compare(key, call);
    }, "observe");
    return { keys, observe };
  }
  /**
   * @param {string} place A key, or a branch with the position of the call in it.
   * @param {ObservedCall} call
   */
  #compare(place, call) {
    const first = this.#calls.get(place);
    if (!first) this.#calls.set(place, call);
    else if (first.key !== call.key)
      this.#difference ??= `a replay called ${call.key} in place of ${first.key}`;
    else if (first.kind !== call.kind) this.#difference ??= `${call.key} is of another kind in a replay`;
    else if (first.digest !== call.digest) this.#difference ??= `${call.key} got other arguments in a replay`;
  }
};
function isNotDeterministic(error) {
  return error?.code === "NOT_DETERMINISTIC";
}
__name(isNotDeterministic, "isNotDeterministic");
function lastFirst() {
  const held = [];
  return async () => {
    const { promise, resolve: resolve2 } = Promise.withResolvers();
    if (held.push(resolve2) === 1)
      do {
        await nextTurn();
        held.pop()?.();
      } while (held.length > 0);
    await promise;
  };
}
__name(lastFirst, "lastFirst");
function textOf(outcome) {
  if (outcome.type === "returned") return `returned ${sortedJson(throughJson(outcome.value, "the result"))}`;
  if (outcome.type === "parked") return "waited";
  if (outcome.type === "diverged") return `diverged at ${outcome.key}`;
  const { code, message } = describeFailure(outcome.error).error;
  return `threw ${code}: ${message}`;
}
__name(textOf, "textOf");
function fail(difference, remedy = "read clocks, random numbers and outside data only in steps") {
  throw finalError("NOT_DETERMINISTIC", `${difference}: ${remedy}`);
}
__name(fail, "fail");

// src/functions/testing/memory-journal.js
init_time();
var ENTRIES_MAX = 1e5;
var BYTES_MAX = 64 * 1024 * 1024;
var PAGE_MAX = 1e3;
var WAITS_MAX = 2e3;
var OPEN_QUESTIONS_MAX = 32;
var QUESTIONS_MAX = 500;
var CALLS_MAX2 = 1e5;
var SIGNALS_MAX = 100;
var DAY = 864e5;
var MemoryJournal = class {
  static {
    __name(this, "MemoryJournal");
  }
  /** The entries since the last restart. @type {JournalEntry[]} */
  entries = [];
  /** The number of the last entry. */
  length = 0;
  /** The open waits, by the numbers of their entries. @type {Map<number, Wait>} */
  waits = /* @__PURE__ */ new Map();
  /** The signals that no wait has taken, oldest first. @type {Signal[]} */
  mailbox = [];
  /** @type {string | undefined} */
  stopping;
  /** @type {(wait: Wait) => void} */
  onWait = /* @__PURE__ */ __name(() => {
  }, "onWait");
  /** The signals that a lost race would return, by the number of the `waiting` entry. @type {Map<number, Signal>} */
  #taken = /* @__PURE__ */ new Map();
  /** @type {Set<() => void>} */
  #pollers = /* @__PURE__ */ new Set();
  #lastWritten = 0;
  #lengthAtStop = 0;
  #bytes = 0;
  #counts = { signal: 0, ask: 0, call: 0 };
  /** @param {{ now: number, calls: string[] }} options `calls` has the names that the definition declares. */
  constructor({ now, calls }) {
    this.now = now;
    this.calls = calls;
  }
  /**
   * @param {SyncRequest} request
   * @param {AbortSignal} [signal]
   */
  async sync({ after: after2, entries = [], drop = [], wait }, signal) {
    if (entries.length > 0 && this.#lastWritten <= after2) this.#write(copy(entries), drop);
    if (wait && this.length <= after2 && this.stopping === void 0) await this.#change(signal);
    return this.read(after2);
  }
  /**
   * @param {number} after
   * @param {number} [length] Leaves out the later entries.
   * @returns {JournalPage}
   */
  read(after2, length = this.length) {
    const discarded = this.length - this.entries.length;
    const start2 = Math.max(0, after2 - discarded);
    const entries = copy(this.entries.slice(start2, Math.min(start2 + PAGE_MAX, length - discarded)));
    return { entries, length, stopping: this.stopping };
  }
  /**
   * @param {string} name
   * @param {unknown} data
   */
  signal(name, data) {
    if (this.mailbox.length >= SIGNALS_MAX)
      throw finalError(
        "LIMIT_EXCEEDED",
        `${SIGNALS_MAX} signals wait in the run: let the function take some`
      );
    this.mailbox.push({ arrival: this.#counts.signal++, name, data });
    this.#deliver();
  }
  /**
   * Ends a wait, unless it has ended.
   * @param {Wait} wait
   * @param {Pick<JournalEntry, 'state' | 'value' | 'error'>} ending
   */
  end({ number, request }, ending) {
    if (this.waits.delete(number)) this.#append({ ...request, value: void 0, ...ending });
  }
  /** The earliest time at which a wait ends by itself. */
  get nextTimer() {
    return Math.min(...Array.from(this.waits.values(), ({ until }) => until));
  }
  /**
   * Moves the clock forward, and ends the waits that are due on the way.
   * @param {number} time
   */
  skipTo(time) {
    const due = [...this.waits.values()].filter(({ until }) => until <= time);
    for (const wait of due.sort((one, other) => one.until - other.until)) {
      this.now = Math.max(this.now, wait.until);
      const { kind } = wait.request;
      const value = kind === "ask" ? { approved: false, timedOut: true } : void 0;
      this.end(wait, { state: kind === "signal" ? "timedOut" : "completed", value });
    }
    this.now = Math.max(this.now, time);
  }
  /** @param {string} reason */
  stop(reason) {
    [this.stopping, this.#lengthAtStop] = [reason, this.length];
    for (const wait of this.waits.values()) this.end(wait, this.#cancellation());
    this.#wakePollers();
  }
  /** Continues the journal in a new run. */
  retry() {
    for (const entry of this.entries) entry.earlier = true;
    this.waits.clear();
    this.stopping = void 0;
  }
  /**
   * @param {NewEntry[]} entries
   * @param {number[]} drop
   */
  #write(entries, drop) {
    const bytes = bytesOf(JSON.stringify(entries));
    const restarts = entries.some(isRestart);
    if (entries.length > WRITTEN_MAX || bytes > WRITE_BYTES_MAX || restarts && entries.length > 1)
      throw finalError("VALIDATION_FAILED", `the write of ${entries[0].key} is too large`);
    if (restarts) {
      for (const index of [this.waits, this.#taken]) index.clear();
      [this.entries, this.#bytes] = [[], 0];
    }
    if (this.entries.length + entries.length > ENTRIES_MAX || this.#bytes + bytes > BYTES_MAX)
      throw finalError(
        "JOURNAL_FULL",
        `the journal has no room for ${entries[0].key}: call \`restart\` earlier`
      );
    for (const number of drop) this.#drop(number);
    const begun = entries.flatMap((entry) => this.#store(entry) ?? []);
    this.#lastWritten = this.length;
    this.#deliver();
    this.skipTo(this.now);
    for (const wait of begun) if (this.waits.has(wait.number)) this.onWait(wait);
  }
  /** @param {number} number */
  #drop(number) {
    this.waits.delete(number);
    const signal = this.#taken.get(number);
    if (!signal) return;
    this.#taken.delete(number);
    this.mailbox.push(signal);
    this.mailbox.sort((one, other) => one.arrival - other.arrival);
  }
  /** @param {NewEntry} request */
  #store(request) {
    const error = this.#obstacleTo(request);
    if (error) return void this.#append({ ...request, state: "failed", value: void 0, error });
    if (request.state !== "waiting") return void this.#append(request);
    if (this.stopping !== void 0 && request.begunAfter <= this.#lengthAtStop)
      return void this.#append({ ...request, value: void 0, ...this.#cancellation() });
    const { kind, question, duration = Number.POSITIVE_INFINITY } = request;
    if (kind === "ask" || kind === "call") this.#counts[kind]++;
    const until = this.now + (question ? Math.min(millisOf(question.timeout ?? DAY, ""), 30 * DAY) : duration);
    this.#append({ ...request, until: Number.isFinite(until) ? new Date(until).toISOString() : void 0 });
    const wait = { number: this.length, request, until };
    this.waits.set(wait.number, wait);
    return wait;
  }
  /**
   * @param {NewEntry} request
   * @returns {Failure | undefined}
   */
  #obstacleTo({ key, kind, state, name = "", value = null }) {
    if (exceeds(JSON.stringify(value), VALUE_BYTES_MAX))
      return {
        code: "RESULT_TOO_LARGE",
        message: `the value of ${key} has more than ${VALUE_BYTES_MAX} bytes`
      };
    if (state !== "waiting") return void 0;
    if (kind === "call" && !this.calls.includes(name))
      return { code: "CALL_UNKNOWN", message: `${key} calls ${name}: add it to \`calls\`` };
    const openQuestions = /* @__PURE__ */ __name(() => [...this.waits.values()].filter(({ request }) => request.kind === "ask").length, "openQuestions");
    const limit = this.waits.size >= WAITS_MAX && `${WAITS_MAX} open waits` || kind === "ask" && openQuestions() >= OPEN_QUESTIONS_MAX && `${OPEN_QUESTIONS_MAX} open questions` || kind === "ask" && this.#counts.ask >= QUESTIONS_MAX && `${QUESTIONS_MAX} questions` || kind === "call" && this.#counts.call >= CALLS_MAX2 && `${CALLS_MAX2} calls`;
    return limit ? { code: "LIMIT_EXCEEDED", message: `${key} is beyond the limit of ${limit}` } : void 0;
  }
  #deliver() {
    this.mailbox = this.mailbox.filter((signal) => {
      const wait = [...this.waits.values()].find(
        ({ request }) => request.kind === "signal" && request.name === signal.name
      );
      if (!wait) return true;
      this.#taken.set(wait.number, signal);
      this.end(wait, { state: "completed", value: signal.data });
      return false;
    });
  }
  /** @param {NewEntry & { until?: string }} fields */
  #append({ name, duration, question, ...fields }) {
    const json = JSON.stringify({ number: ++this.length, ...fields, at: new Date(this.now) });
    this.#bytes += bytesOf(json);
    this.entries.push(JSON.parse(json));
    this.#wakePollers();
  }
  #cancellation() {
    return (
      /** @type {const} */
      {
        state: "cancelled",
        error: { code: "CANCELLED", message: this.stopping ?? "" }
      }
    );
  }
  /** @param {AbortSignal} [signal] */
  async #change(signal) {
    const { promise, resolve: resolve2 } = (
      /** @type {PromiseWithResolvers<void>} */
      Promise.withResolvers()
    );
    this.#pollers.add(resolve2);
    const forget = onAbort(signal, resolve2);
    await promise;
    forget();
    signal?.throwIfAborted();
  }
  #wakePollers() {
    for (const wake of this.#pollers) wake();
    this.#pollers.clear();
  }
};
function copy(value) {
  return JSON.parse(JSON.stringify(value));
}
__name(copy, "copy");

// src/functions/testing/function-test.js
var TIMERS_MAX = 1e3;
var FunctionTest = class {
  static {
    __name(this, "FunctionTest");
  }
  /** @type {'running' | 'waiting' | 'paused' | 'completed' | 'failed' | 'cancelled'} */
  status = "running";
  /** Why the run has failed, was cancelled or is paused. @type {any} */
  error;
  /** The sum of `flow.spend`. */
  costUsd = 0;
  /** @type {string[]} */
  logs = [];
  /** @type {DurableFunction<Input, Output>} */
  #durable;
  #options;
  #journal;
  #determinism;
  #attempt = new AbortController();
  /** @type {Map<string, string>} */
  #values = /* @__PURE__ */ new Map();
  /** @type {Set<Promise<void>>} */
  #stubs = /* @__PURE__ */ new Set();
  /** @type {Promise<void> | undefined} */
  #running;
  /** @type {any} */
  #output;
  #seen = 0;
  /** How often an attempt may still end without a verdict. */
  #excuseCount = 20;
  #isWriting = false;
  #graceEnd = Number.POSITIVE_INFINITY;
  /**
   * @param {DurableFunction<Input, Output>} durable
   * @param {TestOptions<NoInfer<Input>>} [options]
   */
  constructor(durable, options = {}) {
    if (!durable?.definition) throw usage("a test needs the result of `defineFunction`");
    this.#durable = durable;
    this.#options = { ...options, input: throughJson(options.input ?? {}, "the input") };
    this.#journal = new MemoryJournal({
      now: options.now?.getTime() ?? Date.now(),
      calls: Object.keys(durable.definition.steps[0].calls ?? {})
    });
    this.#journal.onWait = (wait) => this.#stub(wait);
    this.#determinism = this.#observe();
  }
  get now() {
    return new Date(this.#journal.now);
  }
  /**
   * The journal since the last restart.
   * @returns {JournalEntry[]}
   */
  get entries() {
    return structuredClone(this.#journal.entries);
  }
  /** @returns {OpenWait[]} */
  get waits() {
    return Array.from(this.#journal.waits.values(), ({ request: { key, kind, value, question }, until }) => ({
      key,
      kind,
      ...Number.isFinite(until) && { until: new Date(until) },
      ...kind === "call" && { input: value },
      ...question && { question }
    }));
  }
  /** Runs the function until it waits or ends. */
  async run() {
    this.#running ??= this.#runAll().finally(() => {
      this.#running = void 0;
    });
    await this.#running;
  }
  /**
   * Lets time pass, and runs the function at each timer on the way.
   * @param {Duration} duration
   */
  async advance(duration) {
    const end = this.#journal.now + millisOf(duration, "the duration");
    await this.run();
    while (this.status === "waiting" && this.#nextTimer() <= end) await this.#runAtNextTimer();
    this.#journal.skipTo(end);
  }
  /**
   * Lets time pass until the function ends. Rejects unless it returns, also if it waits without a time limit.
   * @returns {Promise<Recorded<Output>>}
   */
  async result() {
    await this.run();
    for (let count = 0; this.status === "waiting"; count++) {
      const keys = this.waits.map(({ key }) => key).join(", ");
      if (!Number.isFinite(this.#nextTimer()))
        throw usage(`the function waits at ${keys}: send its signal, or give its call a stub`);
      if (count === TIMERS_MAX)
        throw usage(`the function waits at ${keys} after ${count} timers: use \`advance\``);
      await this.#runAtNextTimer();
    }
    if (this.status !== "completed") throw this.error;
    return this.#output;
  }
  /**
   * For the double of a step, which has then taken this long.
   * @param {Duration} duration
   */
  async skip(duration) {
    const millis = millisOf(duration, "the duration");
    for (let quiet = 0; quiet < 2; quiet = this.#isWriting ? 0 : quiet + 1) await nextTurn();
    this.#journal.skipTo(this.#journal.now + millis);
  }
  /**
   * @param {string} name
   * @param {unknown} [data]
   */
  signal(name, data = null) {
    this.#journal.signal(name, throughJson(data, `the data of the signal ${name}`));
  }
  /**
   * Answers the oldest open question, or the one with this key of the journal.
   * @param {Partial<Answer>} [answer] Approves by default.
   * @param {string} [key]
   */
  answer(answer = {}, key) {
    const value = throughJson({ approved: true, timedOut: false, ...answer }, "the answer");
    this.#journal.end(this.#find("ask", key), { state: "completed", value });
  }
  /**
   * Ends the oldest open call with this name, or the one with this key of the journal.
   * @param {string} name
   * @param {unknown} [output] An error fails the call.
   */
  endCall(name, output) {
    const wait = this.#find("call", name);
    if (output instanceof Error) this.#failCall(wait, output);
    else this.#completeCall(wait, output);
  }
  /** @param {string} [reason] */
  cancel(reason = "the run was cancelled") {
    if (this.#hasEnded() || this.#journal.stopping !== void 0) return;
    const grace = millisOf(this.#durable.definition.steps[0].cancelGrace ?? 0, "`cancelGrace`");
    if (grace === 0 || this.#journal.length === 0)
      return this.#end("cancelled", finalError("CANCELLED", reason));
    this.#graceEnd = this.#journal.now + grace;
    this.#journal.stop(reason);
  }
  /**
   * Replaces the code, and resumes a paused run. As in a cluster, the run keeps its definition.
   * @param {DurableFunction<Input, Output>} durable
   */
  deploy(durable) {
    this.#durable = { ...this.#durable, body: durable.body };
    this.#determinism = this.#observe();
    if (this.status === "paused") [this.status, this.error] = ["running", void 0];
  }
  /** Continues a failed or cancelled run, as `orc runs retry` does. */
  retry() {
    if (this.status !== "failed" && this.status !== "cancelled")
      throw usage(`the run is ${this.status}, but only a failed or cancelled one can be retried`);
    this.#journal.retry();
    this.#determinism = this.#observe();
    [this.status, this.error, this.#graceEnd] = ["running", void 0, Number.POSITIVE_INFINITY];
  }
  async #runAll() {
    for (; ; ) {
      const isWoken = this.status === "waiting" && this.#journal.length > this.#seen;
      if (this.status === "running" || isWoken) await this.#execute();
      else if (this.#stubs.size > 0 && this.status === "waiting") await Promise.race(this.#stubs);
      else return;
    }
  }
  async #execute() {
    this.status = "running";
    this.#attempt = new AbortController();
    this.#determinism.begin();
    const outcome = await execute(this.#host(), this.#durable.body);
    if (this.#attempt.signal.aborted) return;
    try {
      if (outcome.type === "returned")
        this.#output = throughJson(outcome.value, "the result", { code: "INVALID_OUTPUT", isStored: true });
      await this.#determinism.judge(outcome);
    } catch (error) {
      this.#end("failed", error);
      if (isNotDeterministic(error)) throw error;
      return;
    }
    if (!this.#attempt.signal.aborted) this.#apply(outcome);
  }
  /** @param {Outcome} outcome */
  #apply(outcome) {
    const { stopping } = this.#journal;
    const noVerdict = noVerdictOf(outcome.type === "aborted" ? findTaskError(outcome.error) : void 0);
    if ((noVerdict.wait === "time" || noVerdict.unfit) && this.#excuseCount-- > 0) return;
    if (outcome.type === "returned") this.#end("completed");
    else if (outcome.type === "parked") [this.status, this.#seen] = ["waiting", outcome.seen];
    else if (outcome.type === "diverged")
      [this.status, this.error] = ["paused", finalError("JOURNAL_DIVERGED", outcome.message)];
    else if (stopping === void 0) this.#end("failed", outcome.error);
    else this.#end("cancelled", finalError("CANCELLED", stopping));
  }
  /** @returns {Host} */
  #host() {
    const journal = this.#journal;
    const log = /* @__PURE__ */ __name((...values) => void this.logs.push(logText(values)), "log");
    const costBefore = this.costUsd;
    const context = detachedContext({ signal: this.#attempt.signal, client: this.#options.client, log });
    return {
      task: this.#task(),
      context: Object.assign(context, { [VALUES]: this.#values }),
      hasEntries: journal.length > 0,
      sync: /* @__PURE__ */ __name((request, signal) => request.entries ? this.#write(request) : journal.sync(request, signal), "sync"),
      spend: /* @__PURE__ */ __name(async (costUsd) => this.#spend(costBefore + costUsd), "spend"),
      pause: /* @__PURE__ */ __name((delay) => this.skip(delay), "pause"),
      now: /* @__PURE__ */ __name(() => journal.now, "now"),
      draining: AbortSignal.abort(),
      observe: /* @__PURE__ */ __name((call) => this.#determinism.observe(call), "observe")
    };
  }
  /** @param {SyncRequest} request */
  async #write(request) {
    this.#isWriting = true;
    try {
      const restarts = request.entries?.some(isRestart);
      if (restarts) await this.#determinism.afterEntries().then(() => this.#determinism.atRest());
      const page = await this.#journal.sync(request);
      if (restarts) this.#determinism = this.#observe();
      else await this.#determinism.afterEntries();
      return page;
    } finally {
      this.#isWriting = false;
    }
  }
  #task() {
    const { name } = this.#durable;
    const payload = structuredClone(this.#options.input);
    return { id: "task_test", name, action: name, payload, runId: "run_test", stepId: "main" };
  }
  /** @param {number} total */
  #spend(total) {
    this.costUsd = Math.max(this.costUsd, Number(total.toFixed(6)));
    const { name, budget } = this.#durable.definition;
    const limitUsd = budget?.run ?? budget;
    const budgets = typeof limitUsd === "number" ? [{ scope: "run", name, limitUsd, spentUsd: this.costUsd }] : [];
    return { stepUsd: this.costUsd, budgets };
  }
  /** @param {Wait} wait */
  #stub(wait) {
    const { kind, key, name = "", value, question } = wait.request;
    const answer = question && this.#options.answer?.(question);
    if (answer) this.answer(answer, key);
    const { calls = {} } = this.#options;
    if (kind !== "call" || !Object.hasOwn(calls, name)) return;
    const stub = Promise.resolve(value).then(calls[name]).then((output) => this.#completeCall(wait, output)).catch((error) => this.#failCall(wait, error)).finally(() => this.#stubs.delete(stub));
    this.#stubs.add(stub);
  }
  /**
   * @param {Wait} wait
   * @param {unknown} output
   */
  #completeCall(wait, output) {
    const subject = `the output of ${wait.request.key}`;
    const value = throughJson(output, subject, { code: "INVALID_OUTPUT", isStored: true });
    this.#journal.end(wait, { state: "completed", value });
  }
  /**
   * @param {Wait} wait
   * @param {unknown} error
   */
  #failCall(wait, error) {
    this.#journal.end(wait, { state: "failed", error: describeFailure(error).error });
  }
  /**
   * @param {'ask' | 'call'} kind
   * @param {string | undefined} nameOrKey
   */
  #find(kind, nameOrKey) {
    for (const wait of this.#journal.waits.values()) {
      const { request } = wait;
      if (request.kind === kind && [request.name, request.key].includes(nameOrKey)) return wait;
    }
    throw usage(`no ${kind} ${nameOrKey ? `named ${nameOrKey} ` : ""}is open: await \`run()\` first`);
  }
  #nextTimer() {
    return Math.min(this.#journal.nextTimer, this.#graceEnd);
  }
  async #runAtNextTimer() {
    const time = this.#nextTimer();
    this.#journal.skipTo(time);
    if (time === this.#graceEnd)
      this.#end("cancelled", finalError("CANCELLED", this.#journal.stopping ?? ""));
    await this.run();
  }
  /**
   * @param {'completed' | 'failed' | 'cancelled'} status
   * @param {unknown} [error]
   */
  #end(status, error) {
    [this.status, this.error] = [status, error];
    this.#journal.waits.clear();
    this.#attempt.abort(error);
  }
  #hasEnded() {
    return ["completed", "failed", "cancelled"].includes(this.status);
  }
  #observe() {
    const { client, quick } = this.#options;
    return new Determinism({
      body: this.#durable.body,
      journal: this.#journal,
      task: /* @__PURE__ */ __name(() => this.#task(), "task"),
      client,
      quick
    });
  }
};

// src/worker/vars.js
init_errors();
init_json();
function setVars(context, vars) {
  const asker = (
    /** @type {AskingContext} */
    context?.[ASKER]
  );
  if (!asker?.setVars || kindOf(vars) !== "Object")
    throw usage(
      "setVars needs the context of a handler and an object, as in `setVars(context, { count: 1 })`"
    );
  asker.setVars(JSON.parse(toJson(vars) ?? "{}"));
}
__name(setVars, "setVars");

// src/worker/worker.js
init_errors();
init_time();

// src/worker/attempt.js
init_errors();
init_time();

// src/worker/heartbeats.js
init_time();
var PER_TIMEOUT_MAX = 10;
var Heartbeats = class {
  static {
    __name(this, "Heartbeats");
  }
  #outlet;
  #attempt;
  #pause;
  #sentAt = Number.NEGATIVE_INFINITY;
  /** @type {(() => void) | undefined} */
  #cancelTimer;
  /**
   * @param {Outlet} outlet
   * @param {AttemptRef} attempt
   * @param {number} timeout
   */
  constructor(outlet, attempt, timeout) {
    this.#outlet = outlet;
    this.#attempt = attempt;
    this.#pause = timeout / PER_TIMEOUT_MAX;
  }
  /** An early heartbeat is delayed. If it were dropped, the next one could be too late. */
  request() {
    const remaining = this.#sentAt + this.#pause - performance.now();
    if (remaining <= 0) this.#send();
    else this.#cancelTimer ??= after(remaining, () => this.#send());
  }
  cancel() {
    this.#cancelTimer?.();
    this.#cancelTimer = void 0;
  }
  #send() {
    this.cancel();
    this.#sentAt = performance.now();
    this.#outlet.send({ type: "heartbeat", attempts: [this.#attempt] });
    this.#outlet.link?.flush?.();
  }
};

// src/worker/log.js
init_time();
var BATCH_DELAY = 50;
var LINE_LENGTH_MAX = 16 * 1024;
var END_LENGTH = 2048;
var BATCH_LENGTH = 64 * 1024;
var LINE_OVERHEAD = 64;
var BACKLOG_MAX = 8 << 20;
var AttemptLog = class {
  static {
    __name(this, "AttemptLog");
  }
  #outlet;
  #attempt;
  /** @type {{ stream: string, at: number, text: string }[]} */
  #lines = [];
  #length = 0;
  #dropped = 0;
  /** @type {(() => void) | undefined} */
  #cancelTimer;
  /**
   * @param {Outlet} outlet
   * @param {AttemptRef} attempt
   */
  constructor(outlet, attempt) {
    this.#outlet = outlet;
    this.#attempt = attempt;
  }
  /** @param {string} text */
  write(text) {
    const lines = text.replace(/\r?\n$/, "").split(/\r?\n/);
    for (const line of lines.flatMap(shorten)) {
      if (this.#length >= BATCH_LENGTH) this.#flushUnlessCongested();
      if (this.#length >= BATCH_LENGTH) this.#dropped++;
      else this.#add("stdout", wellFormed(line, line.length));
    }
    this.#cancelTimer ??= after(BATCH_DELAY, () => {
      this.#cancelTimer = void 0;
      this.#flushUnlessCongested();
    });
  }
  /** Without a session, the lines stay for the next call. */
  flush() {
    if (!this.#outlet.link || this.#lines.length === 0) return;
    if (this.#dropped > 0)
      this.#add("system", `${this.#dropped} lines were dropped: the node was out of reach or slow`);
    this.#outlet.send({ type: "log", ...this.#attempt, lines: this.#lines.splice(0) });
    this.#length = this.#dropped = 0;
  }
  #flushUnlessCongested() {
    if ((this.#outlet.link?.backlog ?? 0) < BACKLOG_MAX) this.flush();
  }
  /**
   * @param {string} stream
   * @param {string} text
   */
  #add(stream, text) {
    this.#lines.push({ stream, at: Date.now() + this.#outlet.clockOffset, text });
    this.#length += text.length + LINE_OVERHEAD;
  }
};
function shorten(line) {
  if (line.length <= LINE_LENGTH_MAX) return [line];
  const { read: read3 } = new TextEncoder().encodeInto(line, new Uint8Array(LINE_LENGTH_MAX));
  return [`${line.slice(0, read3)}\u2026`, `\u2026${line.slice(-END_LENGTH)}`];
}
__name(shorten, "shorten");

// src/worker/attempt.js
var OUTPUT_BYTES_MAX = 256 * 1024;
var ANSWER_TIMEOUT = 1e4;
var Attempt = class {
  static {
    __name(this, "Attempt");
  }
  #outlet;
  #cancelGrace;
  #log;
  #controller = new AbortController();
  /** Why the handler was asked to stop. @type {TaskError | undefined} */
  #stopReason;
  #isParked = false;
  #isLent = false;
  /** @type {Record<string, unknown> | undefined} */
  #vars;
  #wasInterrupted = false;
  /** On the scale of `performance.now()`. */
  #deadline = Number.POSITIVE_INFINITY;
  /** @type {string | undefined} */
  #result;
  #isOver = false;
  #cancelTimer = /* @__PURE__ */ __name(() => {
  }, "#cancelTimer");
  /** @type {Heartbeats | undefined} */
  #heartbeats;
  /**
   * @param {Outlet} outlet
   * @param {NodeMessage} order
   * @param {number} cancelGrace
   */
  constructor(outlet, { taskId, token }, cancelGrace) {
    this.ref = { taskId, token };
    this.#outlet = outlet;
    this.#cancelGrace = cancelGrace;
    this.#log = new AttemptLog(outlet, this.ref);
  }
  get isRunning() {
    return !this.#isOver;
  }
  /**
   * @param {TaskHandler} handler
   * @param {NodeMessage} order
   * @param {Client} client
   */
  async run(handler, order, client) {
    const { heartbeatTimeout } = order;
    const remaining = this.#outlet.timeUntil(order.deadline);
    this.#startClock(remaining);
    if (heartbeatTimeout) this.#heartbeats = new Heartbeats(this.#outlet, this.ref, heartbeatTimeout);
    const context = this.#context(order, remaining, client);
    await takeTurn();
    if (this.#isOver) return;
    try {
      if (this.#stopReason) throw this.#stopReason;
      const reportWait = /* @__PURE__ */ __name((id) => client.request("POST", path`/tasks/${this.ref.taskId}/awaits`, {
        body: { token: this.ref.token, id }
      }), "reportWait");
      const output = await withWaitReports(reportWait, () => handler(taskOf(order), context));
      if (this.#stopReason && (this.#isParked || output === void 0)) throw this.#stopReason;
      const result = this.#stopReason ? { type: "fail", ...this.ref, ...describeFailure(this.#stopReason) } : { type: "complete", ...this.ref, vars: this.#vars };
      this.#finish(withJson(result, "output", encodeResult(output, OUTPUT_BYTES_MAX)));
    } catch (error) {
      if (!this.#stopReason && (!isTaskError(error) || error.cause !== void 0))
        this.#log.write(traceOf(error));
      this.fail(this.#stopReason ?? error);
    }
  }
  /**
   * The node expects a result even for an attempt that this worker has never received.
   * @param {string} reason
   */
  cancelUnknown(reason) {
    this.#wasInterrupted = true;
    this.fail(cancellation(reason));
  }
  /** @param {string} reason */
  cancel(reason) {
    if (!this.#isOver) this.#outlet.send({ type: "heartbeat", attempts: [this.ref], inTime: false });
    this.#interrupt(cancellation(reason));
  }
  /**
   * @param {unknown} error
   * @param {{ wait?: string, seen?: number, unfit?: string }} [noVerdict]
   */
  fail(error, noVerdict = noVerdictOf(findTaskError(error))) {
    this.#finish(JSON.stringify({ type: "fail", ...this.ref, ...describeFailure(error), ...noVerdict }));
  }
  /** Sends the log and the result, if there is one, and repeats that until `forget` is called. */
  report() {
    this.#log.flush();
    if (this.#result === void 0) return;
    this.#outlet.send(this.#result);
    this.reportAfter(ANSWER_TIMEOUT);
  }
  /** @param {number} delay */
  reportAfter(delay) {
    if (this.#result === void 0) return;
    this.#cancelTimer();
    this.#cancelTimer = after(delay, () => this.report());
  }
  /** Ends the attempt without a further result. */
  forget() {
    if (!this.#isOver) this.#controller.abort(cancellation("the attempt no longer belongs to this worker"));
    this.#end();
    this.#result = void 0;
  }
  /**
   * @param {NodeMessage} order
   * @param {number} remaining
   * @param {Client} client
   * @returns {AskingContext}
   */
  #context(order, remaining, client) {
    const { attempt, attemptsMax, credential, trace } = order;
    const controller = this.#controller;
    let own;
    return {
      get signal() {
        return controller.signal;
      },
      get client() {
        own ??= credential ? client.withToken(credential) : client;
        return own;
      },
      log: /* @__PURE__ */ __name((...values) => {
        if (!this.#isOver) this.#log.write(logText(values));
      }, "log"),
      heartbeat: /* @__PURE__ */ __name(() => {
        if (!this.#isOver) this.#heartbeats?.request();
      }, "heartbeat"),
      attempt,
      attemptsMax,
      deadline: new Date(Date.now() + remaining),
      credential,
      trace,
      [ASKER]: {
        client,
        ref: this.ref,
        park: /* @__PURE__ */ __name((reason) => this.#park(reason), "park"),
        setVars: /* @__PURE__ */ __name((vars) => {
          this.#vars = { ...this.#vars, ...vars };
        }, "setVars"),
        lease: /* @__PURE__ */ __name((context) => this.#lend(order, remaining, context), "lease")
      }
    };
  }
  /** @param {number} timeout */
  #startClock(timeout) {
    this.#deadline = performance.now() + timeout;
    this.#cancelTimer();
    this.#cancelTimer = after(
      timeout,
      () => this.#interrupt(new TaskError("TASK_TIMEOUT", "the attempt did not end before its deadline"))
    );
  }
  /**
   * @param {NodeMessage} order
   * @param {number} timeout
   * @param {TaskContext} context
   * @returns {Lease}
   */
  #lend(order, timeout, context) {
    if (this.#isLent) throw usage("a task has one journal, so its handler can call `withFlow` only once");
    this.#isLent = true;
    return {
      task: taskOf(order),
      hasEntries: order.journalLength > 0,
      secrets: Object.values(order.secrets ?? {}),
      outlet: this.#outlet,
      restartClock: /* @__PURE__ */ __name(() => {
        if (this.#isOver || this.#stopReason) return;
        this.#startClock(timeout);
        context.deadline.setTime(Date.now() + timeout);
      }, "restartClock"),
      fail: /* @__PURE__ */ __name((error, ending) => this.#stopReason ? this.fail(this.#stopReason) : this.fail(error, ending), "fail")
    };
  }
  /** @param {TaskError} reason */
  #park(reason) {
    this.#isParked ||= !this.#stopReason;
    this.#stop(reason);
  }
  /** @param {TaskError} reason A cancellation or a timeout. */
  #interrupt(reason) {
    this.#wasInterrupted = true;
    this.#stop(reason);
  }
  /**
   * Asks the handler to stop. A handler that ignores this is abandoned after the grace time.
   * @param {TaskError} reason
   */
  #stop(reason) {
    if (this.#isOver || this.#stopReason) return;
    this.#stopReason = reason;
    this.#cancelTimer();
    this.#cancelTimer = after(this.#cancelGrace, () => this.fail(reason));
    this.#controller.abort(reason);
  }
  /** @param {string} result */
  #finish(result) {
    if (this.#isOver) return;
    this.#end();
    const isInTime = !this.#wasInterrupted && performance.now() < this.#deadline;
    this.#result = `${result.slice(0, -1)},"inTime":${isInTime}}`;
    this.report();
  }
  #end() {
    this.#isOver = true;
    this.#cancelTimer();
    this.#heartbeats?.cancel();
  }
};
function taskOf({ taskId: id, name, action, payload, runId, stepId }) {
  return { id, name, action, payload, runId, stepId };
}
__name(taskOf, "taskOf");
function cancellation(reason) {
  return new TaskError("CANCELLED", reason, { retryable: false });
}
__name(cancellation, "cancellation");

// src/worker/inbox.js
init_errors();
init_time();
var REQUESTS_MAX = 64;
var REPLY_BYTES_MAX = (1 << 20) - 4096;
var HANDLED_IDS_MAX = 1024;
var Inbox = class {
  static {
    __name(this, "Inbox");
  }
  /** By type. `*` takes all other types. @type {Map<string, MessageHandler>} */
  handlers = /* @__PURE__ */ new Map([[
    "ping",
    /** @type {MessageHandler} */
    ((message) => message.payload)
  ]]);
  #outlet;
  #signal;
  #requestCount = 0;
  #isRefusing = false;
  /** @type {NodeMessage[]} */
  #waiting = [];
  #isWorking = false;
  /** After a failure, the cluster delivers the rest of the round again. */
  #failedRound = -1;
  /** Handled messages whose acknowledgement is not confirmed yet. @type {Set<string>} */
  #handled = /* @__PURE__ */ new Set();
  /** The round of each acknowledgement in flight, by token. @type {Map<number, number>} */
  #rounds = /* @__PURE__ */ new Map();
  /**
   * @param {Outlet} outlet
   * @param {AbortSignal} signal Aborts when the worker has ended.
   */
  constructor(outlet, signal) {
    this.#outlet = outlet;
    this.#signal = signal;
  }
  get isIdle() {
    return this.#requestCount === 0 && !this.#isWorking;
  }
  refuseRequests() {
    this.#isRefusing = true;
  }
  /** @param {NodeMessage} request */
  async answer(request) {
    const reply = { type: "reply", messageId: request.messageId };
    const limit = new TimeLimit(this.#outlet.timeUntil(request.replyBefore), this.#signal);
    this.#requestCount++;
    try {
      if (this.#isRefusing) throw new TaskError("BUSY", "the component is stopping");
      if (this.#requestCount > REQUESTS_MAX)
        throw new TaskError("BUSY", `${REQUESTS_MAX} messages are being handled`);
      const payload = await new Promise((resolve2, reject) => {
        limit.signal.onabort = () => reject(limit.signal.reason);
        this.#handle(request, limit.signal).then(resolve2, reject);
      });
      this.#outlet.send(withJson(reply, "payload", encodeResult(payload, REPLY_BYTES_MAX)));
    } catch (error) {
      if (!limit.signal.aborted) this.#outlet.send({ ...reply, error: describeFailure(error).error });
    } finally {
      limit.release();
      this.#requestCount--;
      this.#outlet.onIdle();
    }
  }
  /** @param {NodeMessage} delivery */
  enqueue(delivery) {
    if (delivery.round <= this.#failedRound) return;
    this.#waiting = this.#waiting.filter(({ round }) => round >= delivery.round);
    if (this.#waiting.length === 0 && this.#handled.has(delivery.messageId))
      return this.#acknowledge(delivery);
    this.#waiting.push(delivery);
    if (!this.#isWorking) this.#work();
  }
  /** @param {NodeMessage} answer The cluster's answer to an acknowledgement. */
  settle({ messageId, token, stale }) {
    if (stale) this.#skip(this.#rounds.get(token) ?? -1);
    else this.#handled.delete(messageId);
    this.#rounds.delete(token);
  }
  /** The next session gets all unacknowledged messages again. */
  endSession() {
    this.#waiting = [];
    this.#rounds.clear();
    this.#failedRound = -1;
  }
  async #work() {
    this.#isWorking = true;
    for (let delivery = this.#waiting.shift(); delivery; delivery = this.#waiting.shift()) {
      const { messageId, token, round } = delivery;
      const { link } = this.#outlet;
      const limit = new TimeLimit(Number.POSITIVE_INFINITY, this.#signal);
      try {
        if (!this.#handled.has(messageId)) await this.#handle(delivery, limit.signal);
        this.#remember(messageId);
        if (link === this.#outlet.link) this.#acknowledge(delivery);
      } catch (error) {
        if (link !== this.#outlet.link) continue;
        this.#skip(round);
        this.#outlet.send({ type: "nack", messageId, token, ...describeFailure(error) });
      } finally {
        limit.release();
      }
    }
    this.#isWorking = false;
    this.#outlet.onIdle();
  }
  /**
   * @param {NodeMessage} order
   * @param {AbortSignal} signal
   */
  async #handle({ type: kind, messageId: id, messageType: type, payload }, signal) {
    const handler = this.handlers.get(type) ?? this.handlers.get("*");
    if (!handler) throw noHandler(type);
    await takeTurn();
    signal.throwIfAborted();
    return handler({ id, type, payload, durable: kind === "durable" }, { signal });
  }
  /** @param {string} messageId */
  #remember(messageId) {
    this.#handled.add(messageId);
    const [oldest] = this.#handled;
    if (this.#handled.size > HANDLED_IDS_MAX) this.#handled.delete(oldest);
  }
  /** @param {NodeMessage} delivery */
  #acknowledge({ messageId, token, round }) {
    this.#rounds.set(token, round);
    this.#outlet.send({ type: "ack", messageId, token });
  }
  /** @param {number} round */
  #skip(round) {
    this.#failedRound = Math.max(this.#failedRound, round);
    this.#waiting = this.#waiting.filter((delivery) => delivery.round > this.#failedRound);
  }
};
function noHandler(type) {
  return new TaskError("NO_HANDLER", `this component has no handler for ${type}`, { retryable: false });
}
__name(noHandler, "noHandler");

// src/worker/leader-watch.js
init_time();
var PING_AFTER = 1e3;
var PONG_TIMEOUT = 500;
var PAUSE_MIN2 = 250;
var PAUSE_MAX2 = 3e4;
var LeaderWatch = class {
  static {
    __name(this, "LeaderWatch");
  }
  #finder;
  #session;
  #life = new AbortController();
  /** Aborts when there is a new reason to search. */
  #alarm = new AbortController();
  #isAtFollower = false;
  #isSilent = false;
  /**
   * @param {LeaderFinder} finder
   * @param {WatchedSession} session
   */
  constructor(finder, session) {
    this.#finder = finder;
    this.#session = session;
    this.#searchWhenNeeded();
    this.#watchSilence();
  }
  onNotLeader() {
    this.#isAtFollower = true;
    this.#alarm.abort();
  }
  stop() {
    this.#life.abort();
  }
  async #searchWhenNeeded() {
    const { signal } = this.#life;
    const isNeeded = /* @__PURE__ */ __name(() => this.#isAtFollower || this.#isSilent, "isNeeded");
    for (let pause = PAUSE_MIN2; !signal.aborted; ) {
      const either = new TimeLimit(Number.POSITIVE_INFINITY, signal, this.#alarm.signal);
      await sleep(isNeeded() ? pause : Number.POSITIVE_INFINITY, either.signal);
      either.release();
      pause = this.#alarm.signal.aborted ? PAUSE_MIN2 : Math.min(2 * pause, PAUSE_MAX2);
      this.#alarm = new AbortController();
      if (isNeeded() && !signal.aborted) await this.#search();
    }
  }
  async #search() {
    const { position, node, prefersToStay, stayUntil, move } = this.#session;
    const { signal } = this.#life;
    const isReluctant = /* @__PURE__ */ __name(() => prefersToStay() || performance.now() < stayUntil, "isReluctant");
    const { leader, unready } = await this.#finder.find(signal, isReluctant() ? position : void 0);
    if (!leader || signal.aborted) return;
    const isElsewhere = leader.position !== position && leader.name !== node;
    if (isElsewhere && (!isReluctant() || unready.has(position))) {
      this.stop();
      return move(leader);
    }
    const isPostponed = isElsewhere && !prefersToStay();
    if (!isPostponed && !this.#alarm.signal.aborted) this.#isAtFollower = false;
  }
  /** A frozen leader sends no `not_leader`. */
  async #watchSilence() {
    const { link } = this.#session;
    const { signal } = this.#life;
    while (!signal.aborted) {
      if (link.silence < PING_AFTER) {
        this.#isSilent = false;
        await sleep(PING_AFTER - link.silence, signal);
        continue;
      }
      link.ping();
      await sleep(PONG_TIMEOUT, signal);
      if (link.silence < PING_AFTER || this.#isSilent) continue;
      this.#isSilent = true;
      this.#alarm.abort();
    }
  }
};

// src/worker/outlet.js
var Outlet = class {
  static {
    __name(this, "Outlet");
  }
  /** @type {Link | undefined} */
  link;
  /** How far the cluster's clock is ahead of this machine's, in ms. */
  clockOffset = 0;
  /** Aborts when the worker begins to drain. */
  drain = new AbortController();
  /** @param {() => void} onIdle Called when an attempt or message is finished. */
  constructor(onIdle) {
    this.onIdle = onIdle;
  }
  /**
   * Without a session, the message is dropped.
   * @param {object | string} message An object, or its JSON.
   */
  send(message) {
    this.link?.send(typeof message === "string" ? message : JSON.stringify(message));
  }
  /**
   * The milliseconds until a time of the cluster.
   * @param {number} clusterTime
   */
  timeUntil(clusterTime) {
    return clusterTime - this.clockOffset - Date.now();
  }
};

// src/worker/poll-link.js
init_errors();
init_time();
var POLL_WAIT = 2e4;
var RESEND_PAUSE2 = 1e3;
var ANSWERED_MAX = 1024;
var JUMP_MIN = 1e3;
var ORDERS = { tasks: "task", cancels: "cancel", messages: "message", durable: "durable" };
var PollLink = class {
  static {
    __name(this, "PollLink");
  }
  #transport;
  #options;
  #life;
  /** The last request about each attempt or message. Log lines must arrive before the result. */
  #requests = (
    /** @type {Map<string, Promise<void>>} */
    /* @__PURE__ */ new Map()
  );
  /** The latest attempts whose results were answered. A slow poll can still deliver them. @type {Set<string>} */
  #answered = /* @__PURE__ */ new Set();
  #hasEnded = false;
  backlog = 0;
  /**
   * @param {Transport} transport
   * @param {LinkOptions} options
   */
  constructor(transport, options) {
    this.#transport = transport;
    this.#options = options;
    this.#life = new TimeLimit(Number.POSITIVE_INFINITY, options.signal);
  }
  async run() {
    const { id, registration, receive } = this.#options;
    try {
      await this.#transport.call("PUT", path`/components/${id}`, {
        body: registration,
        signal: this.#life.signal
      });
      for (let isFirst = true, offset = 0; ; isFirst = false) {
        const wait = isFirst ? 50 : POLL_WAIT;
        const polled = await this.#post(path`/components/${id}/poll`, { wait }, { wait, once: true });
        if (isFirst || polled.time - Date.now() > offset + JUMP_MIN) {
          offset = polled.time - Date.now();
          receive({ type: isFirst ? "welcome" : "time", time: polled.time });
        }
        for (const [list, type] of Object.entries(ORDERS)) {
          for (const order of polled[list] ?? []) {
            if (!this.#answered.has(`${order.taskId}/${order.token}`)) receive({ ...order, type });
          }
        }
      }
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) error.retryable = true;
      throw error;
    } finally {
      this.#hasEnded = true;
      this.#life.release();
    }
  }
  /** @param {string} line */
  send(line) {
    const message = JSON.parse(line);
    const subject = message.taskId ?? (message.type === "reply" ? message.messageId : "");
    this.backlog += line.length;
    const request = (this.#requests.get(subject) ?? Promise.resolve()).then(() => this.#deliver(message)).catch((error) => this.#report(message, error)).then(() => {
      this.backlog -= line.length;
      if (this.#requests.get(subject) === request) this.#requests.delete(subject);
    });
    this.#requests.set(subject, request);
  }
  /** @param {NodeMessage} message */
  async #deliver({ type, taskId, messageId, ...body }) {
    const { id, receive } = this.#options;
    switch (type) {
      case "complete":
      case "fail": {
        const { wait, seen, unfit, inTime, ...result } = body;
        await this.#post(path`/tasks/${taskId}/${type}`, result, { query: { wait, seen, unfit, inTime } });
        return this.#answer("accepted", taskId, body.token);
      }
      case "log": {
        const lines = body.lines;
        const text = lines.map(({ text: text2 }) => JSON.stringify({ text: text2 })).join("\n");
        const headers = { "content-type": "application/x-ndjson" };
        return this.#post(path`/tasks/${taskId}/logs`, text, {
          headers,
          query: { token: body.token },
          once: true
        });
      }
      case "heartbeat":
        for (const { taskId: taskId2, token } of body.attempts)
          await this.#post(path`/tasks/${taskId2}/heartbeat`, { token });
        return;
      case "reply":
        return this.#post(path`/messages/${messageId}/reply`, body);
      case "ack":
      case "nack":
        await this.#post(path`/messages/${messageId}/${type}`, body);
        return receive({ type: "settled", messageId, token: body.token, stale: false });
      case "drain":
        return this.#post(path`/components/${id}/drain`, {});
    }
  }
  /**
   * Turns a failed request into the message that a node would send. Logs, heartbeats and replies get none.
   * @param {NodeMessage} message
   * @param {unknown} error
   */
  #report({ type, taskId, messageId, token }, error) {
    const { receive } = this.#options;
    if (type === "ack" || type === "nack") receive({ type: "settled", messageId, token, stale: true });
    if (type !== "complete" && type !== "fail") return;
    const isAboutResult = isRefusal(error) && !isFromProxy(error) && !hasCode(error, "UNAUTHENTICATED");
    if (isAboutResult) this.#answer("refused", taskId, token);
    else receive({ type: "retry", taskId, token, retryAfter: RESEND_PAUSE2 });
  }
  /**
   * @param {'accepted' | 'refused'} type
   * @param {string} taskId
   * @param {number} token
   */
  #answer(type, taskId, token) {
    if (this.#hasEnded) return;
    this.#answered.add(`${taskId}/${token}`);
    const [oldest] = this.#answered;
    if (this.#answered.size > ANSWERED_MAX) this.#answered.delete(oldest);
    this.#options.receive({ type, taskId, token });
  }
  /**
   * @param {string} target
   * @param {unknown} body
   * @param {RequestOptions} [options]
   */
  #post(target, body, options) {
    return this.#transport.call("POST", target, { ...options, body, signal: this.#life.signal });
  }
};

// src/worker/socket-link.js
init_errors();
init_time();
var FRAME_LENGTH_MAX = 256 * 1024;
var SILENCE_MIN = 2e3;
var FROZEN_AFTER = 1500;
var SocketLink = class {
  static {
    __name(this, "SocketLink");
  }
  #transport;
  #options;
  /** @type {Socket | undefined} */
  #socket;
  /** The messages of this turn of the event loop, which travel in one frame. */
  #frame = "";
  /** The longest pause between heartbeats that the node allows. */
  #interval = Number.POSITIVE_INFINITY;
  #beatAt = 0;
  #cancelTimer = /* @__PURE__ */ __name(() => {
  }, "#cancelTimer");
  /**
   * @param {Transport} transport
   * @param {LinkOptions} options
   */
  constructor(transport, options) {
    this.#transport = transport;
    this.#options = options;
  }
  get backlog() {
    return this.#socket?.backlog ?? 0;
  }
  /** Milliseconds since bytes last arrived. */
  get silence() {
    return this.#socket?.silence ?? 0;
  }
  async run() {
    const { registration, held, signal, position } = this.#options;
    const socket = await this.#connect();
    this.#socket = socket;
    const { type: kind, ...fields } = registration;
    socket.send(JSON.stringify({ type: "hello", kind, ...fields, held: held() }));
    this.#cancelTimer = after(this.#transport.attemptTimeout, () => socket.destroy());
    const forget = onAbort(signal, () => {
      this.flush();
      socket.close();
    });
    await socket.listen((text) => this.#receive(socket, text));
    forget();
    this.#endPause();
    this.#cancelTimer();
    throw unreachable(this.#transport.node(position), "the session ended");
  }
  /** @param {string} line */
  send(line) {
    if (this.#frame.length + line.length > FRAME_LENGTH_MAX) this.flush();
    if (this.#frame === "") setImmediate(() => this.flush());
    this.#frame += this.#frame === "" ? line : `
${line}`;
    if (performance.now() - this.#beatAt > this.#interval / 2) this.#beat();
  }
  flush() {
    if (this.#frame !== "") this.#socket?.send(this.#frame);
    this.#frame = "";
  }
  ping() {
    this.#socket?.ping();
  }
  /** Sends what is waiting, and ends the session. */
  leave() {
    this.flush();
    this.#socket?.close();
    if (this.silence > FROZEN_AFTER) this.#socket?.destroy();
  }
  /** Breaks the connection. A close would tell the cluster that the worker has left. */
  drop() {
    this.flush();
    this.#socket?.destroy();
  }
  async #connect() {
    const { id, position, query, signal } = this.#options;
    const limit = new TimeLimit(this.#transport.attemptTimeout, signal);
    const request = {
      method: "GET",
      target: path`/api/v1/components/${id}/connect` + writeQuery(query),
      headers: {},
      isUpgrade: true
    };
    try {
      const { socket, body } = await this.#transport.open(position, request, limit.signal);
      if (socket) return socket;
      for await (const _ of body) break;
      throw notFromNode("not a WebSocket");
    } catch (error) {
      if (!(error instanceof OrcError && error.status === 426)) throw error;
      throw new OrcError(error.code, "a proxy between this worker and the node does not forward WebSockets", {
        status: error.status,
        hint: "let the proxy forward the headers Upgrade and Connection, or connect to the node directly"
      });
    } finally {
      limit.release();
    }
  }
  /**
   * @param {Socket} socket
   * @param {string} text
   */
  #receive(socket, text) {
    for (const line of text.split("\n")) {
      const message = parse(line);
      if (message?.type === "welcome") this.#sendHeartbeats(socket, message.heartbeatInterval);
      if (message) this.#options.receive(message);
      if (message?.type === "bye") socket.close();
    }
  }
  /**
   * @param {Socket} socket
   * @param {number} interval The longest pause that the node allows.
   */
  #sendHeartbeats(socket, interval) {
    const pause = Math.max(interval / 3, 10);
    this.#interval = interval;
    this.#beatAt = performance.now();
    let pingedAt = this.#beatAt;
    const timer = setInterval(() => {
      const previous = pingedAt;
      setImmediate(() => {
        const unanswered = socket.silence - (performance.now() - previous);
        if (unanswered > Math.max(pause / 2, SILENCE_MIN)) socket.destroy();
      });
      pingedAt = performance.now();
      socket.ping();
      this.#beat();
    }, pause);
    this.#cancelTimer();
    this.#cancelTimer = () => clearInterval(timer);
  }
  #beat() {
    this.#endPause();
    this.flush();
    this.#socket?.send('{"type":"heartbeat"}');
  }
  /** A node ends the session after two missed heartbeats. */
  #endPause() {
    const duration = performance.now() - this.#beatAt;
    this.#beatAt += duration;
    if (duration > 2 * this.#interval) this.#options.onBlocked(duration);
  }
};
function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return void 0;
  }
}
__name(parse, "parse");

// src/worker/worker.js
var RANDOM_ID_TTL = 36e5;
var FAREWELL_TIMEOUT = 2e3;
var SESSION_MIN = 1e3;
var QUIET_OUTAGE = 3e3;
var MOVE_PAUSE = 3e4;
var ACTION_BYTES_MAX = 256;
var Worker = class {
  static {
    __name(this, "Worker");
  }
  #client;
  #options;
  /** @type {Map<string, TaskHandler>} */
  #handlers = /* @__PURE__ */ new Map();
  /** By task id. @type {Map<string, Attempt>} */
  #attempts = /* @__PURE__ */ new Map();
  #life = new AbortController();
  #outlet = new Outlet(() => this.#continueDrain());
  #inbox = new Inbox(this.#outlet, this.#life.signal);
  #connected = new Latch();
  /** @type {Promise<void> | undefined} */
  #running;
  /** Why the worker gave up. @type {unknown} */
  #failure;
  /** The last reason why there is no session. @type {unknown} */
  #obstacle;
  /** How many actions the cluster knows of. */
  #offeredCount = 0;
  /** The name by which the cluster recognises this worker after a break. */
  #process = randomId();
  /** The id of the last session. Nodes of release 0.3.0 use it instead. @type {string | undefined} */
  #sessionId;
  #hasHadSession = false;
  #wasDelayed = false;
  /** @type {LeaderWatch | undefined} */
  #leaderWatch;
  /** The leader for which the last session was left. @type {Leader | undefined} */
  #destination;
  #stayUntil = 0;
  #hasMessageHandlers = false;
  #isOffering = false;
  #isDraining = false;
  #isDrainSent = false;
  #cancelDrainTimeout = /* @__PURE__ */ __name(() => {
  }, "#cancelDrainTimeout");
  #cancelFarewell = /* @__PURE__ */ __name(() => {
  }, "#cancelFarewell");
  /**
   * @param {Client} client
   * @param {WorkerOptions} [options]
   */
  constructor(client, options = {}) {
    transportOf(client);
    const { slots = 16, cancelGrace = 5e3, drainTimeout = 3e4, onWarning = printWarning } = options;
    if (!Number.isInteger(slots) || slots < 0)
      throw usage(`\`slots\` is ${slots}, but must be a whole number`);
    this.#client = client;
    this.#options = { ...options, slots, cancelGrace, drainTimeout, onWarning };
    this.id = options.id ?? `worker-${randomId()}`;
  }
  /**
   * Offers an action, also while the worker is running.
   * @template [Payload=any]
   * @param {string} action
   * @param {TaskHandler<Payload>} handler
   */
  task(action, handler) {
    checkHandler(action, handler);
    if (new TextEncoder().encode(action).length > ACTION_BYTES_MAX)
      throw usage(`the name of an action has at most ${ACTION_BYTES_MAX} bytes: shorten ${action}`);
    this.#handlers.set(action, handler);
    this.#offerActions();
    return this;
  }
  /**
   * Offers a function of `defineFunction`.
   * @overload
   * @param {DurableFunction} durable
   * @returns {this}
   */
  /**
   * Offers an action whose handler is a durable function.
   * @template [Input=any]
   * @overload
   * @param {string} action
   * @param {FunctionBody<Input>} body
   * @returns {this}
   */
  /**
   * @param {any} first
   * @param {any} [body]
   * @param {unknown} [options]
   */
  function(first, body, options) {
    if (options) throw usage(`pass the options of ${first} to \`defineFunction\``);
    const { name, handler } = first?.handler ? first : defineFunction(first, body);
    return this.task(name, handler);
  }
  /**
   * Handles the messages of a type, or with `*` those of all other types.
   * @template [Payload=any]
   * @param {string} type
   * @param {MessageHandler<Payload>} handler
   */
  onMessage(type, handler) {
    checkHandler(type, handler);
    this.#inbox.handlers.set(type, handler);
    this.#hasMessageHandlers = true;
    return this;
  }
  /**
   * Works until SIGTERM or SIGINT, or until the given signal aborts, and then drains. Rejects if the cluster
   * refuses the worker, if another worker takes its id, or if the drain times out.
   * @param {{ signal?: AbortSignal }} [options]
   */
  async run({ signal } = {}) {
    const running = this.#begin();
    const drain = /* @__PURE__ */ __name(() => this.#drain(), "drain");
    const forget = signal ? onAbort(signal, drain) : onTermination(drain);
    await running;
    forget();
    if (this.#failure) throw this.#failure;
  }
  /** Works in the background until `stop`. Resolves once the worker is connected. */
  async start() {
    const running = this.#begin();
    await this.connected().catch(async (error) => {
      this.#end(error);
      await running;
      throw error;
    });
    running.then(() => {
      if (this.#failure && !this.#isDraining) this.#warn(`has stopped: ${messageOf(this.#failure)}`);
    });
  }
  /** Resolves when the worker has a session. Rejects if it has none within the client's `timeout`. */
  async connected() {
    const { timeout } = transportOf(this.#client);
    if (!this.#outlet.link && !this.#life.signal.aborted) await within(timeout, this.#connected.opened);
    if (this.#outlet.link) return;
    throw this.#failure ?? this.#obstacle ?? usage(`the worker ${this.id} is not running`);
  }
  /** Takes no new tasks, and resolves when the cluster has the results of the running ones. */
  async stop() {
    if (!this.#running) return;
    this.#drain();
    await this.#running;
    if (this.#failure) throw this.#failure;
  }
  #begin() {
    if (this.#running) throw usage(`the worker ${this.id} was already started: create a new one`);
    this.#running = this.#keepConnected().then(() => this.#deregister());
    return this.#running;
  }
  async #keepConnected() {
    const { signal } = this.#life;
    const transport = transportOf(this.#client);
    let warnAt = performance.now() + QUIET_OUTAGE;
    let position = await this.#leaderOr(transport.preferred);
    for (let failures = 1; !signal.aborted; failures++) {
      const begun = performance.now();
      const wasOpen = await this.#session(position);
      const now = performance.now();
      if (wasOpen) warnAt = now + QUIET_OUTAGE;
      if (wasOpen && this.#destination) {
        position = this.#destination.position;
        failures = 0;
        continue;
      }
      if (wasOpen && now - begun > SESSION_MIN) failures = 1;
      if (now > warnAt && !signal.aborted) {
        this.#warn(`cannot connect and keeps trying: ${messageOf(this.#obstacle)}`);
        warnAt = Number.POSITIVE_INFINITY;
      }
      await sleep(backoff(failures, transport.nodes.length), signal);
      position = wasOpen ? await this.#leaderOr(position + 1) : position + 1;
    }
  }
  /** @param {number} position Where to connect if no leader is found. */
  async #leaderOr(position) {
    const { signal } = this.#life;
    const result = signal.aborted ? void 0 : await transportOf(this.#client).finder?.find(signal);
    return result?.leader?.position ?? position;
  }
  /**
   * @param {number} position
   * @returns {Promise<boolean>} Whether the session was opened.
   */
  async #session(position) {
    const offeredCount = this.#handlers.size;
    const transport = transportOf(this.#client);
    let wasOpen = false;
    let isDropped = false;
    const link = new (isNode ? SocketLink : PollLink)(transport, {
      id: this.id,
      position,
      query: { process: this.#process, resume: this.#sessionId, follow: transport.finder && "leader" },
      registration: this.#registration(),
      held: /* @__PURE__ */ __name(() => Array.from(this.#attempts.values(), (attempt) => attempt.ref), "held"),
      receive: /* @__PURE__ */ __name((message) => {
        if (this.#life.signal.aborted || isDropped) return;
        if (message.type === "task" && link instanceof SocketLink && this.#needsAgain(message)) {
          isDropped = true;
          return link.drop();
        }
        if (message.type !== "welcome") return this.#receive(message);
        wasOpen = true;
        this.#hasHadSession = true;
        this.#sessionId = message.session;
        this.#open(link, message.time, offeredCount);
        if (link instanceof SocketLink) this.#followLeader(link, position % transport.nodes.length, message);
      }, "receive"),
      onBlocked: /* @__PURE__ */ __name((duration) => this.#warn(
        `sent no heartbeat for ${Math.round(duration)} ms, so its tasks may run again. The event loop was blocked or the process was suspended: use asynchronous calls or a worker thread`
      ), "onBlocked"),
      signal: this.#life.signal
    });
    await link.run().catch((error) => {
      if (this.#life.signal.aborted) return;
      this.#obstacle = error;
      if (this.#isFinal(error)) this.#end(error);
    });
    if (!wasOpen) return false;
    this.#detach();
    this.#continueDrain();
    return true;
  }
  /**
   * The next session gets a delayed order again, with its whole time. That cannot help twice in a row.
   * @param {NodeMessage} order
   */
  #needsAgain({ beginBefore = Number.POSITIVE_INFINITY }) {
    const isFirst = !this.#wasDelayed;
    this.#wasDelayed = this.#outlet.timeUntil(beginBefore) < 0;
    return this.#wasDelayed && isFirst && !this.#isDraining;
  }
  /** @returns {Registration} */
  #registration() {
    const { id, name = this.id, type = "worker", version = "", labels = {}, slots } = this.#options;
    const capabilities = [.../* @__PURE__ */ new Set([...this.#options.capabilities ?? [], ...this.#handlers.keys()])];
    return { name, type, version, capabilities, labels, slots, ttl: id ? void 0 : RANDOM_ID_TTL };
  }
  /**
   * @param {Link} link
   * @param {number | undefined} clusterTime
   * @param {number} offeredCount
   */
  #open(link, clusterTime, offeredCount) {
    this.#outlet.link = link;
    this.#outlet.clockOffset = clusterTime ? clusterTime - Date.now() : 0;
    this.#offeredCount = offeredCount;
    this.#isDrainSent = false;
    this.#continueDrain();
    for (const attempt of this.#attempts.values()) attempt.report();
    this.#offerActions();
    this.#connected.open();
  }
  /**
   * @param {SocketLink} link
   * @param {number} position
   * @param {NodeMessage} welcome
   */
  #followLeader(link, position, { node }) {
    const { finder } = transportOf(this.#client);
    if (!finder) return;
    if (this.#destination && this.#destination.name !== node)
      this.#stayUntil = performance.now() + MOVE_PAUSE;
    this.#destination = void 0;
    this.#leaderWatch?.stop();
    this.#leaderWatch = new LeaderWatch(finder, {
      link,
      position,
      node,
      // A move fails the requests that are being handled.
      prefersToStay: /* @__PURE__ */ __name(() => this.#isDraining || this.#hasMessageHandlers, "prefersToStay"),
      stayUntil: this.#stayUntil,
      move: /* @__PURE__ */ __name((leader) => {
        this.#destination = leader;
        this.#detach();
        link.leave();
      }, "move")
    });
  }
  /** From here on, results and log lines wait for the next session. */
  #detach() {
    if (!this.#outlet.link) return;
    this.#leaderWatch?.stop();
    this.#outlet.link = void 0;
    this.#connected = new Latch();
    this.#inbox.endSession();
  }
  /** @param {NodeMessage} message */
  #receive(message) {
    const held = this.#attempts.get(message.taskId);
    const attempt = held?.ref.token === message.token ? held : void 0;
    switch (message.type) {
      case "time":
        this.#outlet.clockOffset = message.time - Date.now();
        return;
      case "task":
        if (held && held.ref.token >= message.token) return;
        held?.forget();
        return this.#hold(message).run(
          this.#handlers.get(message.action) ?? unknownAction,
          message,
          this.#client
        );
      case "cancel":
        if (held) return attempt?.cancel(message.reason);
        return this.#hold(message).cancelUnknown(message.reason);
      case "accepted":
      case "refused":
        if (!attempt) return;
        attempt.forget();
        this.#attempts.delete(message.taskId);
        return this.#continueDrain();
      case "retry":
        return attempt?.reportAfter(message.retryAfter);
      case "message":
        return this.#inbox.answer(message);
      case "durable":
        return this.#outlet.link && this.#inbox.enqueue(message);
      case "settled":
        return this.#inbox.settle(message);
      case "not_leader":
        return this.#leaderWatch?.onNotLeader();
      case "bye":
        return this.#onBye(message);
    }
  }
  /** @param {NodeMessage} order */
  #hold(order) {
    const attempt = new Attempt(this.#outlet, order, order.grace?.stop ?? this.#options.cancelGrace);
    this.#attempts.set(order.taskId, attempt);
    return attempt;
  }
  /**
   * After any other reason, the worker connects again.
   * @param {NodeMessage} bye
   */
  #onBye({ reason, problem }) {
    if (problem) this.#end(problemError(problem));
    else if (reason === "protocol" && !this.#outlet.link) this.#register();
    if (reason === "drained") this.#end();
    if (reason === "superseded") {
      const hint = "give each worker an id of its own";
      this.#end(new OrcError("SUPERSEDED", `another worker took over the id ${this.id}`, { hint }));
    }
  }
  /** Registers the actions that were added after the session began. */
  async #offerActions() {
    if (this.#isOffering) return;
    this.#isOffering = true;
    const { signal } = this.#life;
    while (this.#outlet.link && this.#offeredCount < this.#handlers.size && !signal.aborted) {
      const count = this.#handlers.size;
      if (await this.#register()) this.#offeredCount = count;
      else await sleep(SESSION_MIN, signal);
    }
    this.#isOffering = false;
  }
  /** @returns {Promise<boolean>} Whether the cluster has accepted the registration. */
  async #register() {
    const request = { body: this.#registration(), signal: this.#life.signal };
    try {
      await this.#client.request("PUT", path`/components/${this.id}`, request);
      return true;
    } catch (error) {
      if (this.#isFinal(error)) this.#end(error);
      return false;
    }
  }
  /**
   * Whether connecting again cannot help. Before the first session, a strange answer means a wrong address.
   * After it, the refusal of a proxy is an outage. So is the end of the token while an attempt runs.
   * @param {unknown} error
   */
  #isFinal(error) {
    const lacksToken = error instanceof OrcError && error.status === 401;
    if (lacksToken && [...this.#attempts.values()].some((attempt) => attempt.isRunning)) return false;
    const isStrange = !(error instanceof OrcError) || hasCode(error, "DECODE");
    return this.#hasHadSession ? isRefusal(error) && !isFromProxy(error) : isRefusal(error) || isStrange;
  }
  #drain() {
    if (this.#isDraining || this.#life.signal.aborted) return;
    this.#isDraining = true;
    this.#outlet.drain.abort();
    const { drainTimeout } = this.#options;
    this.#cancelDrainTimeout = after(drainTimeout, () => {
      if (this.#isIdle()) return this.#end();
      const work = this.#attempts.size > 0 ? `${this.#attempts.size} attempts` : "the handlers of messages";
      const detail = `${work} were not done after ${drainTimeout} ms`;
      this.#end(new OrcError("DRAIN_TIMEOUT", detail, { hint: "raise `drainTimeout`" }));
    });
    this.#continueDrain();
  }
  #continueDrain() {
    if (!this.#isDraining || this.#life.signal.aborted) return;
    if (this.#attempts.size === 0) this.#inbox.refuseRequests();
    if (!this.#outlet.link) {
      if (this.#isIdle()) this.#end();
      return;
    }
    if (!this.#isDrainSent) {
      this.#isDrainSent = true;
      this.#outlet.send({ type: "drain" });
    }
    this.#cancelFarewell();
    this.#cancelFarewell = after(FAREWELL_TIMEOUT, () => this.#isIdle() && this.#end());
  }
  #isIdle() {
    return this.#attempts.size === 0 && this.#inbox.isIdle;
  }
  /** @param {unknown} [failure] */
  #end(failure) {
    if (this.#life.signal.aborted) return;
    this.#failure = failure;
    this.#cancelDrainTimeout();
    this.#cancelFarewell();
    this.#leaderWatch?.stop();
    for (const attempt of this.#attempts.values()) attempt.forget();
    this.#life.abort();
    this.#connected.open();
  }
  async #deregister() {
    if (this.#options.id || this.#failure) return;
    const signal = AbortSignal.timeout(FAREWELL_TIMEOUT);
    await this.#client.components.deregister(this.id, { signal }).catch(() => {
    });
  }
  /** @param {string} text */
  #warn(text) {
    this.#options.onWarning(`the worker ${this.id} ${text}`);
  }
};
function checkHandler(name, handler) {
  if (typeof name !== "string" || name === "") throw usage("a handler needs a name, as in (name, handler)");
  if (typeof handler !== "function") throw usage(`the handler of ${name} is not a function`);
}
__name(checkHandler, "checkHandler");
var unknownAction = /* @__PURE__ */ __name(({ action }) => {
  throw new TaskError("ACTION_UNKNOWN", `this worker has no handler for ${action}`, { retryable: false });
}, "unknownAction");

// src/orchestrator/component-coordinator.js
init_errors();
init_time();

// src/orchestrator/emitter.js
init_errors();
var Emitter = class {
  static {
    __name(this, "Emitter");
  }
  /** @type {Map<keyof Events, { listener: (payload: any) => unknown, once: boolean }[]>} */
  #entries = /* @__PURE__ */ new Map();
  #warn;
  #parent;
  /**
   * @param {(message: string) => void} warn
   * @param {Emitter<any>} [parent] Emits all events of this emitter, too.
   */
  constructor(warn, parent) {
    this.#warn = warn;
    this.#parent = parent;
  }
  /**
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {(payload: Events[Name]) => unknown} listener
   * @returns {this}
   */
  on(name, listener) {
    return this.#add(name, listener, false);
  }
  /**
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {(payload: Events[Name]) => unknown} listener
   * @returns {this}
   */
  once(name, listener) {
    return this.#add(name, listener, true);
  }
  /**
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {(payload: Events[Name]) => unknown} listener
   * @returns {this}
   */
  off(name, listener) {
    const others = this.#entries.get(name)?.filter((entry) => entry.listener !== listener);
    this.#entries.set(name, others ?? []);
    return this;
  }
  /**
   * Another name for `on`.
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {(payload: Events[Name]) => unknown} listener
   * @returns {this}
   */
  addListener(name, listener) {
    return this.on(name, listener);
  }
  /**
   * Another name for `off`.
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {(payload: Events[Name]) => unknown} listener
   * @returns {this}
   */
  removeListener(name, listener) {
    return this.off(name, listener);
  }
  /**
   * @param {keyof Events} [name] Default: all events.
   * @returns {this}
   */
  removeAllListeners(name) {
    if (name === void 0) this.#entries.clear();
    else this.#entries.delete(name);
    return this;
  }
  /** @param {keyof Events} name */
  listenerCount(name) {
    return this.#entries.get(name)?.length ?? 0;
  }
  /**
   * Calls the listeners in this process.
   * @template {keyof Events} Name
   * @param {Name} name
   * @param {Events[Name]} payload
   * @returns {boolean} Whether there was a listener.
   */
  emit(name, payload) {
    const entries = this.#entries.get(name) ?? [];
    const lasting = entries.filter((entry) => !entry.once);
    this.#entries.set(name, lasting);
    for (const { listener } of entries)
      callSafely(() => listener(payload), `a listener of ${String(name)}`, this.#warn);
    return Boolean(this.#parent?.emit(name, payload)) || entries.length > 0;
  }
  /**
   * @param {keyof Events} name
   * @param {(payload: any) => unknown} listener
   * @param {boolean} once
   * @returns {this}
   */
  #add(name, listener, once2) {
    if (typeof listener !== "function") throw usage(`the listener of ${String(name)} is not a function`);
    this.#entries.set(name, [...this.#entries.get(name) ?? [], { listener, once: once2 }]);
    return this;
  }
};
async function callSafely(callback, description, warn) {
  try {
    await callback();
  } catch (error) {
    warn(`${description} failed: ${error instanceof Error && error.stack || messageOf(error)}`);
  }
}
__name(callSafely, "callSafely");

// src/orchestrator/component-coordinator.js
var ComponentState = Object.freeze({
  DISCONNECTED: "disconnected",
  CONNECTING: "connecting",
  CONNECTED: "connected",
  ERROR: "error"
});
var MessageType = Object.freeze({
  REQUEST: "request",
  RESPONSE: "response",
  EVENT: "event",
  HEARTBEAT: "heartbeat",
  ERROR: "error"
});
var STATES = (
  /** @type {Record<string, ComponentStateName>} */
  {
    connected: "connected",
    draining: "connected",
    lost: "connecting",
    closed: "connecting",
    disconnected: "disconnected"
  }
);
var ComponentCoordinator = class extends Emitter {
  static {
    __name(this, "ComponentCoordinator");
  }
  #connection;
  /** @type {Map<string, ComponentStatus>} */
  #components = /* @__PURE__ */ new Map();
  /** The ids of the components that execute tasks. @type {Set<string>} */
  #workers = /* @__PURE__ */ new Set();
  /** The components that run in this process. @type {Map<string, { worker: Worker, stop: () => Promise<void> }>} */
  #own = /* @__PURE__ */ new Map();
  /** @type {Map<string, MessageHandler>} */
  #handlers = /* @__PURE__ */ new Map();
  #isStopping = false;
  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    connection.join({
      load: /* @__PURE__ */ __name(() => this.#load(), "load"),
      apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply"),
      start: /* @__PURE__ */ __name(async () => {
        this.#isStopping = false;
      }, "start"),
      stop: /* @__PURE__ */ __name(() => {
        this.#isStopping = true;
        return settleAll(Array.from(this.#own.values(), ({ stop }) => stop()));
      }, "stop")
    });
  }
  /**
   * Connects this process as a component. It replaces any other process that has this id.
   * @param {string} id
   * @param {ComponentInfo} [info]
   */
  async registerComponent(id, { handlers = {}, type = "component", ...info } = {}) {
    const { client, warn } = this.#connection;
    if (this.#isStopping)
      throw new OrcError("NOT_INITIALIZED", "the orchestrator is shutting down", { executed: false });
    if (this.#own.has(id)) throw usage(`the component ${id} is already registered in this process`);
    for (const [name, handler] of Object.entries(handlers)) checkHandler(name, handler);
    const worker = new Worker(client, { ...info, id, type, slots: 0, onWarning: warn });
    const receive = this.#receiver(id, new Map(Object.entries(handlers)));
    worker.onMessage("*", receive).onMessage("ping", receive);
    const life = new AbortController();
    const ended = worker.run({ signal: life.signal }).finally(() => this.#own.delete(id));
    const stop = /* @__PURE__ */ __name(() => {
      life.abort();
      return ended;
    }, "stop");
    this.#own.set(id, { worker, stop });
    ended.catch((error) => this.emit("componentError", { componentId: id, error }) || warn(messageOf(error)));
    await worker.connected().catch(async (error) => {
      await stop();
      throw error;
    });
    await this.#connection.seeWrite();
  }
  /**
   * Removes a component from the cluster. Its durable messages become dead letters.
   * @param {string} id
   */
  async unregisterComponent(id) {
    await this.#own.get(id)?.stop();
    await this.#connection.client.components.deregister(id);
    await this.#connection.seeWrite();
  }
  /**
   * Handles a type of message for all components of this process that have no handler of their own.
   * @template [Payload=any]
   * @param {string} type
   * @param {MessageHandler<Payload>} handler
   */
  registerMessageHandler(type, handler) {
    checkHandler(type, handler);
    this.#handlers.set(type, handler);
  }
  /**
   * Sends a message at most once, and returns the payload of the reply. With `durable`, the cluster keeps the
   * message until the component has handled it, and the result is `{ success, messageId }`.
   * @param {string} id
   * @param {OutgoingMessage} message
   * @param {SendOptions & { durable?: boolean }} [options]
   * @returns {Promise<any>}
   */
  async sendMessage(id, message, { durable, ...options } = {}) {
    const { components } = this.#connection.client;
    const { type, payload } = split(message);
    try {
      this.#connection.count(durable ? "messageQueued" : "messageSent");
      if (!durable) return await this.#request(id, type, payload, options);
      return {
        success: true,
        messageId: await components.sendDurable(id, type, payload, { signal: options.signal })
      };
    } catch (error) {
      this.#connection.count("messageFailed");
      if (error instanceof OrcError) error.componentId = id;
      throw error;
    }
  }
  /**
   * Sends a message to all connected components. The result leaves out workers that have no handler for it.
   * @param {OutgoingMessage} message
   * @param {SendOptions} [options]
   * @returns {Promise<{ componentId: string, payload?: any, error?: { code: string, message: string } }[]>}
   */
  async broadcastMessage(message, options) {
    const { components } = this.#connection.client;
    const { type, payload } = split(message);
    await Promise.allSettled(Array.from(this.#own.values(), ({ worker }) => worker.connected()));
    const all = await components.broadcast(type, payload, {
      timeout: this.#messageTimeout(),
      ...options
    });
    if (all.some(({ componentId }) => !this.#components.has(componentId)))
      await Promise.allSettled([this.#connection.catchUp()]);
    const replies = all.filter(
      ({ componentId, error }) => !(error?.code === "NO_HANDLER" && this.#workers.has(componentId))
    );
    this.#connection.count("messageSent", replies.length);
    this.#connection.count("messageFailed", replies.filter((reply) => reply.error).length);
    return replies;
  }
  /**
   * @param {string} id
   * @returns {ComponentStatus | undefined}
   */
  getComponentStatus(id) {
    return structuredClone(this.#components.get(id));
  }
  /** @returns {ComponentStatus[]} */
  getComponents() {
    return structuredClone([...this.#components.values()]);
  }
  /**
   * Waits for a component that is changing nodes.
   * @param {string} id
   * @param {string} type
   * @param {unknown} payload
   * @param {SendOptions} options
   */
  async #request(id, type, payload, { timeout = this.#messageTimeout(), signal }) {
    const { components } = this.#connection.client;
    const deadline = performance.now() + timeout;
    await Promise.allSettled([this.#own.get(id)?.worker.connected()]);
    for (let failures = 1, remaining = timeout; ; failures++) {
      try {
        return await components.send(id, type, payload, { timeout: remaining, signal });
      } catch (error) {
        const wasAbsent = hasCode(error, "INVALID_TRANSITION") && error.executed === false;
        if (!wasAbsent || (await components.get(id, { signal })).status === "disconnected") throw error;
        await sleep(backoff(failures), signal);
        remaining = Math.floor(deadline - performance.now());
        if (remaining <= 0) throw error;
      }
    }
  }
  /** @returns {number} */
  #messageTimeout() {
    const { given, clusterConfig } = this.#connection;
    return given.components?.messageTimeout ?? clusterConfig.components.messageTimeout;
  }
  /**
   * @param {string} componentId
   * @param {Map<string, MessageHandler>} own
   * @returns {MessageHandler}
   */
  #receiver(componentId, own) {
    let hasWarned = false;
    return async (message, context) => {
      const { id, type, payload, durable } = message;
      this.#connection.count("messageReceived");
      const isObserved = this.emit("messageToComponent", { componentId, message });
      const handler = own.get(type) ?? this.#handlers.get(type);
      if (!handler && type === "ping") return payload;
      if (!handler && type === "status") return this.getComponentStatus(componentId);
      const chosen = handler ?? own.get("*") ?? this.#handlers.get("*");
      try {
        if (chosen) return await chosen(message, context);
      } catch (error) {
        this.emit("componentError", { componentId, error });
        throw error;
      }
      if (type === MessageType.REQUEST || durable && !isObserved) throw noHandler(type);
      if (!isObserved && !hasWarned) {
        hasWarned = true;
        this.#connection.warn(
          `${componentId} has no handler for ${type}: pass \`handlers\` to registerComponent`
        );
      }
      return { success: true, messageId: id };
    };
  }
  async #load() {
    const { client, signal } = this.#connection;
    const components = await client.components.list({ signal });
    this.#components = new Map(components.map((view) => [view.id, describe2(view, STATES[view.status])]));
    this.#workers = new Set(components.filter(({ slots }) => slots > 0).map(({ id }) => id));
  }
  /** @param {ClusterEvent} event */
  #apply({ type, subject: componentId, data }) {
    const [group, change] = type.split(".");
    if (group !== "component") return;
    const known = this.#components.get(componentId);
    if (change === "registered") {
      const component = describe2({ ...data, id: componentId }, known?.state);
      this.#components.set(componentId, component);
      if (data.slots > 0) this.#workers.add(componentId);
      else this.#workers.delete(componentId);
      if (!known) this.emit("componentRegistered", { componentId, component: structuredClone(component) });
    } else if (known && change === "deregistered") {
      this.#changeState(known, "disconnected");
      this.#components.delete(componentId);
      this.#workers.delete(componentId);
      this.emit("componentUnregistered", { componentId, component: known });
    } else if (known && STATES[change] && change !== "draining") this.#changeState(known, STATES[change]);
  }
  /**
   * @param {ComponentStatus} known
   * @param {ComponentStateName} newState
   */
  #changeState(known, newState) {
    const { id: componentId, state: oldState } = known;
    if (oldState === newState) return;
    known.state = newState;
    const event = { componentId, component: structuredClone(known) };
    this.emit("componentStateChanged", { ...event, oldState, newState });
    if (oldState !== "disconnected" && newState !== "disconnected") return;
    const name = newState === "disconnected" ? "componentDisconnected" : "componentConnected";
    this.#connection.count(name);
    this.emit(name, event);
  }
};
function describe2({ id, name, type, version, capabilities }, state = "disconnected") {
  return { id, name, type, version, capabilities, state };
}
__name(describe2, "describe");
function split(message) {
  if (typeof message !== "object" || message === null)
    throw usage("a message is an object: { type, payload }");
  return {
    type: message.type ?? MessageType.REQUEST,
    payload: "payload" in message ? message.payload : message
  };
}
__name(split, "split");

// src/orchestrator/factory.js
init_time();

// src/orchestrator/config.js
var DEFAULTS = {
  maxConcurrentWorkflows: 10,
  maxConcurrentTasks: 50,
  healthCheckInterval: 3e4,
  enableMonitoring: true,
  enableErrorRecovery: true,
  retryAttempts: 3,
  retryDelay: 1e3,
  componentTimeout: 6e4,
  enablePersistence: true,
  workflow: {
    stepTimeout: 3e5,
    workflowTimeout: 36e5,
    enableParallelExecution: true,
    enableRetry: true,
    maxRetryAttempts: 3,
    retryDelay: 5e3
  },
  components: {
    messageTimeout: 3e4,
    heartbeatInterval: 15e3,
    enableHeartbeat: true,
    enableMessageQueue: true,
    maxQueueSize: 1e3,
    maxRetryAttempts: 3,
    retryDelay: 1e3
  },
  tasks: {
    taskTimeout: 3e5,
    schedulingInterval: 1e3,
    enablePriorityScheduling: true,
    enableDependencyResolution: true,
    deadlockDetectionInterval: 3e4,
    maxRetryAttempts: 3,
    retryDelay: 1e3
  },
  state: {
    enablePersistence: true,
    enableVersioning: true,
    enableBackup: false,
    persistenceInterval: 3e4,
    maxVersions: 10,
    backupInterval: 3e5,
    storageType: "memory",
    storagePath: "",
    cachePrefix: "",
    compressionEnabled: true,
    encryptionEnabled: false
  }
};
var GROUPS = ["workflow", "components", "tasks", "state"];
var CONNECTION_OPTIONS = [
  "url",
  "token",
  "tokenFile",
  "ca",
  "timeout",
  "attemptTimeout",
  "followLeader",
  "onWarning"
];
var STORAGE_TYPES = ["memory", "file", "database"];
var CLUSTER_WIDE = [
  "maxConcurrentWorkflows",
  "maxConcurrentTasks",
  "componentTimeout",
  "workflow.enableParallelExecution",
  "components.heartbeatInterval",
  "components.enableHeartbeat",
  "components.enableMessageQueue",
  "components.maxQueueSize",
  "tasks.enablePriorityScheduling",
  "tasks.enableDependencyResolution",
  "tasks.deadlockDetectionInterval",
  "state.enableVersioning",
  "state.maxVersions",
  "state.enableBackup",
  "state.backupInterval"
];
var RETRY_SWITCHES = ["enableErrorRecovery", "workflow.enableRetry"];
var PER_ORCHESTRATOR = [
  ...RETRY_SWITCHES,
  "healthCheckInterval",
  "enableMonitoring",
  "retryAttempts",
  "retryDelay",
  "workflow.stepTimeout",
  "workflow.workflowTimeout",
  "workflow.maxRetryAttempts",
  "workflow.retryDelay",
  "components.messageTimeout",
  "tasks.taskTimeout"
];
var UNNEEDED = /* @__PURE__ */ new Map([
  ["components.maxRetryAttempts", "messages are not repeated"],
  ["components.retryDelay", "messages are not repeated"],
  ["tasks.schedulingInterval", "tasks are assigned at once"],
  ["state.persistenceInterval", "every acknowledged write is on disk already"],
  ["state.storageType", "the nodes use RocksDB, and their setting postgres.url adds a copy in PostgreSQL"],
  ["state.compressionEnabled", "the nodes decide how they store their data"]
]);
function validateConfig(config) {
  const defaults = flatten(DEFAULTS);
  const errors = [];
  const warnings = [];
  for (const [name, value] of flatten(config)) {
    if (defaults.has(name)) {
      const expected = expectation(name, value, defaults.get(name));
      if (expected)
        errors.push(`${name} must be ${expected}, not ${typeof value === "string" ? `'${value}'` : value}`);
    } else if (GROUPS.includes(name)) errors.push(`${name} must be an object`);
    else if (!CONNECTION_OPTIONS.includes(name)) warnings.push(`${name} is not a setting, and has no effect`);
  }
  if (Number(config.healthCheckInterval) < 1e3)
    warnings.push("a healthCheckInterval below 1000 ms burdens the nodes");
  if (config.state?.encryptionEnabled)
    warnings.push("state.encryptionEnabled has no effect: encrypt the disks of the nodes");
  return { valid: errors.length === 0, errors, warnings };
}
__name(validateConfig, "validateConfig");
function mergeConfig(...configs) {
  return nest(configs.flatMap((config) => [...flatten(config)]));
}
__name(mergeConfig, "mergeConfig");
function withInherited(config) {
  const { retryAttempts, retryDelay, enablePersistence } = config;
  const retry = { maxRetryAttempts: retryAttempts, retryDelay };
  return mergeConfig({ workflow: retry, tasks: retry, state: { enablePersistence } }, config);
}
__name(withInherited, "withInherited");
function withDefaults(config) {
  const given = flatten(withInherited(config));
  return nest(Array.from(flatten(DEFAULTS), ([name, value]) => [name, given.get(name) ?? value]));
}
__name(withDefaults, "withDefaults");
function clusterSettings(config) {
  return nest(
    [...flatten(config)].filter(([name]) => CLUSTER_WIDE.includes(name) || PER_ORCHESTRATOR.includes(name))
  );
}
__name(clusterSettings, "clusterSettings");
function overruledSettings(config, clusterConfig) {
  const actual = flatten(clusterConfig);
  return [...flatten(config)].filter(([name, value]) => CLUSTER_WIDE.includes(name) || RETRY_SWITCHES.includes(name) && value).filter(([name, value]) => actual.has(name) && actual.get(name) !== value).map(([name, value]) => `${name} is ${actual.get(name)}, not ${value}`);
}
__name(overruledSettings, "overruledSettings");
function unneededSettings(config, isJoined) {
  return [...flatten(withInherited(config))].flatMap(([name, value]) => {
    const choosesStorage = name === "state.enablePersistence" && !value || name === "state.storagePath";
    const reason = isJoined && choosesStorage ? "a running cluster keeps its data on its nodes" : UNNEEDED.get(name);
    return reason ? [`${name}, because ${reason}`] : [];
  });
}
__name(unneededSettings, "unneededSettings");
function expectation(name, value, example) {
  if (name === "state.storageType")
    return STORAGE_TYPES.includes(`${value}`) ? "" : "memory, file or database";
  if (typeof example !== "number") return typeof value === typeof example ? "" : `a ${typeof example}`;
  const least = name.endsWith("retryDelay") ? 0 : 1;
  return Number.isInteger(value) && Number(value) >= least ? "" : `a whole number of at least ${least}`;
}
__name(expectation, "expectation");
function flatten(config) {
  const pairs = Object.entries(config).flatMap(
    ([name, value]) => GROUPS.includes(name) && value && typeof value === "object" ? Object.entries(value).map(([inner, setting]) => [`${name}.${inner}`, setting]) : [[name, value]]
  );
  return new Map(pairs.filter(([, value]) => value !== void 0).map(([name, value]) => [name, value]));
}
__name(flatten, "flatten");
function nest(pairs) {
  const config = {};
  for (const [name, value] of pairs) {
    const [group, inner] = name.split(".");
    config[group] = inner === void 0 ? value : { ...config[group], [inner]: value };
  }
  return config;
}
__name(nest, "nest");

// src/orchestrator/monitor.js
init_time();
var REFRESH_MIN = 200;
var REFRESH_MAX = 5e3;
var ANSWER_TIMEOUT2 = 3e3;
var StatusMonitor = class {
  static {
    __name(this, "StatusMonitor");
  }
  /** @type {ClusterStatus | undefined} */
  status;
  isReachable = false;
  #connection;
  #isOutdated = false;
  #requestCount = 0;
  /** The number of the request that `status` comes from. Responses can overtake each other. */
  #shown = 0;
  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({
      apply: /* @__PURE__ */ __name(() => {
        this.#isOutdated = true;
      }, "apply"),
      start: /* @__PURE__ */ __name(async () => {
        await this.refresh();
        this.#keepCurrent(connection.signal);
      }, "start")
    });
  }
  async refresh() {
    const { client, signal } = this.#connection;
    const number = ++this.#requestCount;
    this.#isOutdated = false;
    const markUnreachable = /* @__PURE__ */ __name(() => {
      if (number > this.#shown) this.isReachable = false;
    }, "markUnreachable");
    const cancel = after(ANSWER_TIMEOUT2, markUnreachable);
    try {
      const status = await client.status({ signal });
      if (number > this.#shown) [this.status, this.isReachable, this.#shown] = [status, true, number];
    } catch (error) {
      markUnreachable();
      throw error;
    } finally {
      cancel();
    }
  }
  /** @param {AbortSignal} signal */
  async #keepCurrent(signal) {
    while (!signal.aborted) {
      const due = performance.now() + REFRESH_MAX;
      do
        await sleep(REFRESH_MIN, signal);
      while (!signal.aborted && !this.#isOutdated && performance.now() < due);
      const catchUp = this.#isOutdated ? void 0 : this.#connection.catchUp();
      await Promise.allSettled([this.refresh(), catchUp]);
    }
  }
};

// src/orchestrator/orchestrator.js
init_errors();
init_time();

// src/orchestrator/connection.js
init_errors();
init_time();

// src/orchestrator/feed.js
init_errors();
init_time();
var RETRY_PAUSE = 1e3;
var Feed = class {
  static {
    __name(this, "Feed");
  }
  #client;
  #reader;
  #signal;
  /** The `seq` of the last event that was applied. */
  #position = 0;
  /** The id of the cluster from which the caches were loaded. @type {string | undefined} */
  #cluster;
  #isReplaced = false;
  /** Lets one job at a time change the caches. */
  #jobs = Promise.resolve();
  #pulling = Promise.resolve();
  /** @type {Promise<void> | undefined} */
  #nextPull;
  /**
   * @param {Client} client
   * @param {FeedReader} reader
   * @param {AbortSignal} signal
   */
  constructor(client, reader, signal) {
    this.#client = client;
    this.#reader = reader;
    this.#signal = signal;
  }
  async start() {
    await this.#load();
    await this.catchUp();
    this.#follow();
  }
  /**
   * Resolves when all events before this call are applied. It reads them itself, because the node of the stream
   * may lag or hang. Concurrent callers share a request.
   */
  catchUp() {
    this.#nextPull ??= this.#pulling.then(() => {
      this.#nextPull = void 0;
      const pull = this.#pull();
      this.#pulling = pull.catch(() => {
      });
      return pull;
    });
    return this.#nextPull;
  }
  async #pull() {
    for (let end; ; ) {
      const since = this.#position;
      try {
        const { items, lastSeq } = await this.#client.events.page({
          since,
          limit: 500,
          signal: this.#signal
        });
        const { cluster } = transportOf(this.#client);
        this.#cluster ??= cluster;
        this.#isReplaced ||= cluster !== this.#cluster || lastSeq < since;
        if (this.#isReplaced) throw replaced();
        await this.#apply(items);
        end ??= lastSeq;
        if (items.length === 0 || this.#position >= end) return;
      } catch (error) {
        if (!hasCode(error, "EVENTS_COMPACTED")) throw error;
        await this.#reload(since, error);
      }
    }
  }
  async #follow() {
    const signal = this.#signal;
    const transport = transportOf(this.#client);
    for (let isReported = false; !signal.aborted; await sleep(RETRY_PAUSE, signal)) {
      try {
        await this.catchUp();
        isReported = false;
        const events = followEvents(transport, "/events/stream", this.#position, signal, this.#cluster);
        for await (const event of events) await this.#apply([event]);
      } catch (error) {
        if (signal.aborted || isReported || hasCode(error, "EVENTS_COMPACTED")) continue;
        isReported = true;
        this.#reader.report(hasCode(error, "CLUSTER_REPLACED") ? replaced() : error);
      }
    }
  }
  /** @param {ClusterEvent[]} events */
  #apply(events) {
    return this.#exclusively(async () => {
      for (const event of events) {
        if (event.seq <= this.#position || this.#signal.aborted) continue;
        this.#position = event.seq;
        await this.#reader.apply(event);
      }
    });
  }
  /**
   * @param {number} since The position after which events are missing.
   * @param {unknown} error
   */
  #reload(since, error) {
    return this.#exclusively(async () => {
      if (this.#position !== since) return;
      await this.#load();
      this.#reader.report(error);
    });
  }
  async #load() {
    const { lastSeq } = await this.#client.events.page({ limit: 1, signal: this.#signal });
    await this.#reader.load();
    this.#position = lastSeq;
  }
  /** @param {() => Promise<void>} job */
  #exclusively(job) {
    const done = this.#jobs.then(job);
    this.#jobs = done.catch(() => {
    });
    return done;
  }
};
function replaced() {
  const detail = "the caches cannot follow the cluster, because it was replaced, or restored from a backup";
  return new OrcError("CLUSTER_REPLACED", detail, { hint: "create a new orchestrator" });
}
__name(replaced, "replaced");

// src/orchestrator/missing-workers.js
init_time();
var GRACE = 1e3;
var TASK_END = /^task\.(completed|failed|cancelled|timedOut)$/;
var MissingWorkers = class {
  static {
    __name(this, "MissingWorkers");
  }
  #connection;
  /** The ids of its runs and tasks that have not ended. @type {Set<string>} */
  #own = /* @__PURE__ */ new Set();
  /** @type {Set<string>} */
  #reported = /* @__PURE__ */ new Set();
  #isOutdated = false;
  /** Ends before the orchestrator's workers drain. */
  #life = new AbortController();
  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({
      load: /* @__PURE__ */ __name(async () => this.#own.clear(), "load"),
      apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply"),
      start: /* @__PURE__ */ __name(async () => {
        this.#life = new AbortController();
        this.#keepChecking(this.#life.signal);
      }, "start"),
      stop: /* @__PURE__ */ __name(async () => this.#life.abort(), "stop")
    });
  }
  /** @param {string} id A run or task that the orchestrator has created. */
  watch(id) {
    this.#own.add(id);
  }
  /** @param {ClusterEvent} event */
  #apply({ type, subject, data }) {
    this.#isOutdated = true;
    if (data.conclusion || TASK_END.test(type)) this.#own.delete(subject);
    else if (this.#own.has(data.parentRunId)) this.watch(subject);
  }
  /** @param {AbortSignal} signal */
  async #keepChecking(signal) {
    for (; !signal.aborted; await sleep(GRACE, signal)) {
      if (!this.#isOutdated || this.#own.size === 0) continue;
      this.#isOutdated = false;
      await this.#check(signal).catch(() => {
        this.#isOutdated = true;
      });
    }
  }
  /** @param {AbortSignal} signal */
  async #check(signal) {
    const { client, warn } = this.#connection;
    for (const action of await this.#unofferedActions(signal)) {
      const query = { action, status: "queued", limit: 500 };
      const { items } = await client.request("GET", "/tasks", { query, signal });
      const task = items.find(({ id, runId }) => this.#own.has(runId ?? id));
      if (task?.waitingFor?.reason !== "component") continue;
      this.#reported.add(action);
      warn(
        `"${task.name}" waits, because no worker offers the action ${action}: call registerTask('${action}', handler), or start a worker that offers it`
      );
    }
  }
  /** @param {AbortSignal} signal */
  async #unofferedActions(signal) {
    const { client } = this.#connection;
    const { items } = await client.request("GET", "/tasks/backlog", { signal });
    const waiting = items.filter(
      (row) => row.queued > 0 && !row.freeSlots && !this.#reported.has(row.action)
    );
    const overdue = waiting.filter((row) => row.oldestAgeMs >= GRACE).map((row) => row.action);
    if (overdue.length < waiting.length) this.#isOutdated = true;
    if (overdue.length === 0) return [];
    const components = await client.components.list({ status: ["connected", "lost"], signal });
    const offered = components.flatMap(({ slots, capabilities }) => slots > 0 ? capabilities : []);
    return overdue.filter((action) => !offered.includes(action));
  }
};

// src/orchestrator/connection.js
var DEFAULT_STORAGE_PATH = ".orc-data";
var Connection = class {
  static {
    __name(this, "Connection");
  }
  /** @type {Part[]} */
  #parts = [];
  #life = new AbortController();
  /** @type {Client | undefined} */
  #client;
  /** @type {Feed | undefined} */
  #feed;
  /** @type {DevCluster | undefined} */
  #devCluster;
  #report;
  /** The settings of the cluster, kept current. @type {Record<string, any>} */
  clusterConfig = {};
  /** Whether the data of the cluster is deleted when the connection closes. */
  isTemporary = false;
  /** The counts since the start, for `getStatus`. @type {Map<string, number>} */
  #counts = /* @__PURE__ */ new Map();
  /**
   * @param {OrchestratorConfig} config
   * @param {(error: OrcError) => void} report
   */
  constructor(config, report) {
    this.given = mergeConfig(config);
    this.warn = config.onWarning ?? printWarning;
    this.#report = report;
    this.missingWorkers = new MissingWorkers(this);
  }
  get client() {
    return this.assertOpen();
  }
  assertOpen() {
    if (this.#client) return this.#client;
    const hint = "call `await orchestrator.initialize()` first, and `shutdown()` last";
    throw new OrcError("NOT_INITIALIZED", "the orchestrator is not running", { executed: false, hint });
  }
  /** Aborts when the connection is closed. */
  get signal() {
    return this.#life.signal;
  }
  /** @param {Part} part */
  join(part) {
    this.#parts.push(part);
  }
  /** Joins the given cluster, or starts one. */
  async open() {
    this.#life = new AbortController();
    const isJoined = (this.given.url ?? environment("ORC_ADDR")) !== void 0;
    if (isJoined) this.#client = new Client(this.given);
    else await this.#startCluster();
    const reader = {
      load: /* @__PURE__ */ __name(() => this.#load(), "load"),
      apply: this.#apply.bind(this),
      report: this.report.bind(this)
    };
    this.#feed = new Feed(this.client, reader, this.signal);
    await this.#feed.start();
    await Promise.all(this.#parts.map((part) => part.start?.()));
    const overruled = overruledSettings(this.given, this.clusterConfig);
    if (overruled.length > 0)
      this.warn(
        `the cluster keeps its settings: ${overruled.join("; ")}. configureCluster() changes them for all its users`
      );
    const unneeded = unneededSettings(this.given, isJoined);
    if (unneeded.length > 0) this.warn(`these settings have no effect: ${unneeded.join("; ")}`);
  }
  /** Handlers can use the client until their workers have drained. */
  async close() {
    try {
      await settleAll(this.#parts.map((part) => part.stop?.()));
    } finally {
      this.#life.abort(new OrcError("NOT_INITIALIZED", "the orchestrator was shut down"));
      this.#client = void 0;
      await this.#devCluster?.stop();
    }
  }
  /**
   * Runs a wait that ends with the caller's signal, and at the latest when the connection is closed.
   * @template Result
   * @param {AbortSignal | undefined} signal
   * @param {(signal: AbortSignal) => Promise<Result>} wait
   */
  async whileOpen(signal, wait) {
    const limit = new TimeLimit(Number.POSITIVE_INFINITY, signal, this.signal);
    return wait(limit.signal).finally(() => limit.release());
  }
  /** Resolves when all earlier events are applied. */
  async catchUp() {
    await this.#feed?.catchUp();
  }
  /** Resolves when the caches hold a write that has just succeeded. */
  async seeWrite() {
    try {
      await this.catchUp();
    } catch (cause) {
      const detail = `the write took effect, but the cache does not have it yet: ${messageOf(cause)}`;
      throw new OrcError("CACHE_BEHIND", detail, { executed: true, cause });
    }
  }
  /**
   * Emits an error that has no caller.
   * @param {unknown} error
   */
  report(error) {
    this.#report(
      error instanceof OrcError ? error : new OrcError("INTERNAL", messageOf(error), { cause: error })
    );
  }
  /**
   * @param {string} name
   * @param {number} [amount]
   */
  count(name, amount = 1) {
    this.#counts.set(name, this.counted(name) + amount);
  }
  /** @param {string} name */
  counted(name) {
    return this.#counts.get(name) ?? 0;
  }
  async #startCluster() {
    const given = withInherited(this.given);
    const { state, timeout, attemptTimeout } = given;
    this.#devCluster = await this.#startProcess(state);
    this.#client = new Client({ url: this.#devCluster.url, token: null, timeout, attemptTimeout });
    const body = clusterSettings(this.isTemporary ? given : withDefaults(given));
    await this.#client.request("PUT", "/cluster/config", { body });
  }
  /** @param {OrchestratorConfig['state']} state */
  async #startProcess({ storagePath, enablePersistence } = {}) {
    const { startDevCluster: startDevCluster3 } = await loadPlatform();
    const folder = storagePath || (enablePersistence ? DEFAULT_STORAGE_PATH : void 0);
    this.isTemporary = !folder;
    return startDevCluster3(folder).catch((error) => {
      if (storagePath || !error.isFolderUnavailable) throw error;
      this.warn(
        `this cluster is temporary: ${error.detail}. To keep its data, pass \`url\` or state.storagePath`
      );
      this.isTemporary = true;
      return startDevCluster3(void 0);
    });
  }
  async #load() {
    this.clusterConfig = await this.client.request("GET", "/cluster/config", { signal: this.signal });
    await Promise.all(this.#parts.map((part) => part.load?.()));
  }
  /** @param {ClusterEvent} event */
  async #apply(event) {
    if (event.type === "cluster.configured") this.clusterConfig = event.data.config;
    for (const part of this.#parts) await part.apply?.(event);
  }
};

// src/orchestrator/state-manager.js
init_errors();

// src/orchestrator/key-pattern.js
init_errors();
function compilePattern(pattern) {
  const parts = typeof pattern === "string" ? pattern.split(".") : [""];
  if (parts.some((part) => part === "" || part !== "**" && part.includes("**"))) {
    throw usage(`${pattern} is not a pattern of keys: write app.version, app.* or app.**`);
  }
  const literal = /* @__PURE__ */ __name((text) => text.replace(/[^\w*]/g, "\\$&").replaceAll("*", "[^.]*"), "literal");
  const source = parts.map((part) => part === "**" ? "(?:\\.[^.]+)*" : `\\.${literal(part)}`).join("");
  const expression = new RegExp(`^${source}$`);
  return (key) => expression.test(`.${key}`);
}
__name(compilePattern, "compilePattern");

// src/orchestrator/state-cache.js
var LOADERS = 8;
var StateCache = class {
  static {
    __name(this, "StateCache");
  }
  /** The versions of each key since it was last created, oldest first. @type {Map<string, CachedVersion[]>} */
  #keys = /* @__PURE__ */ new Map();
  /** @param {string} prefix */
  constructor(prefix) {
    this.prefix = prefix;
  }
  keys() {
    return [...this.#keys.keys()];
  }
  /** @param {string} key */
  versions(key) {
    return this.#keys.get(key) ?? [];
  }
  /**
   * Whether the cache has this write or a later one. Versions alone cannot tell, because they start again once
   * the cluster has forgotten a deleted key.
   * @param {{ key: string, rev: number, version: number }} write
   */
  holds({ key, rev, version }) {
    const newest = this.versions(key).at(-1);
    return newest !== void 0 && (newest.rev > rev || newest.rev === rev && newest.version >= version);
  }
  /**
   * Replaces the content with the state of the cluster.
   * @param {Client} client
   * @param {AbortSignal} signal
   * @returns {Promise<Change[]>} The differences from the former content.
   */
  async load(client, signal) {
    const loaded = /* @__PURE__ */ new Map();
    const entries = client.state.list({ prefix: this.prefix, signal });
    const loadEntries = /* @__PURE__ */ __name(async () => {
      for await (const entry of entries) {
        const versions = await loadVersions(client, entry, signal);
        if (versions.length > 0) loaded.set(entry.key, versions);
      }
    }, "loadEntries");
    await Promise.all(Array.from({ length: LOADERS }, loadEntries));
    const former = this.#keys;
    this.#keys = loaded;
    return [.../* @__PURE__ */ new Set([...former.keys(), ...loaded.keys()])].flatMap((key) => {
      const [before, now] = [former.get(key)?.at(-1), loaded.get(key)?.at(-1)];
      if (before?.rev === now?.rev && before?.version === now?.version) return [];
      return [{ key, oldValue: before?.value, newValue: now?.value, version: now?.version }];
    });
  }
  /**
   * @param {ClusterEvent} event A `state.changed` event.
   * @param {number} versionsMax
   * @returns {Change | undefined} The change, unless the cache already had it.
   */
  apply({ rev, at, data: { key, version, newValue, restoredFrom } }, versionsMax) {
    if (!key.startsWith(this.prefix) || this.holds({ key, rev, version })) return void 0;
    const versions = this.versions(key);
    const oldValue = versions.at(-1)?.value;
    if (newValue !== void 0) {
      this.#keys.set(
        key,
        [...versions, { version, value: newValue, rev, at, restoredFrom }].slice(-versionsMax)
      );
    } else if (!this.#keys.delete(key)) return void 0;
    return { key, oldValue, newValue, version };
  }
};
async function loadVersions(client, { key, version, value, rev }, signal) {
  if (version === 1) return [{ version, value, rev }];
  const newestFirst = await client.state.versions(key, { signal });
  const deletion = newestFirst.findIndex((stored) => stored.value === void 0);
  const kept = deletion < 0 ? newestFirst : newestFirst.slice(0, deletion);
  return kept.reverse().map((stored) => ({ value: void 0, ...stored }));
}
__name(loadVersions, "loadVersions");

// src/orchestrator/state-manager.js
var StateType = Object.freeze({
  SYSTEM: "system",
  WORKFLOW: "workflow",
  TASK: "task",
  COMPONENT: "component",
  USER: "user"
});
var StateOperation = Object.freeze({
  CREATE: "create",
  UPDATE: "update",
  DELETE: "delete",
  READ: "read"
});
var StateManager = class extends Emitter {
  static {
    __name(this, "StateManager");
  }
  #connection;
  #cache;
  #isLoaded = false;
  /** Subscriptions and watchers by id. @type {Map<string, (change: Change) => unknown>} */
  #observers = /* @__PURE__ */ new Map();
  #observerCount = 0;
  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    this.#cache = new StateCache(connection.given.state?.cachePrefix ?? "");
    connection.join({ load: /* @__PURE__ */ __name(() => this.#load(), "load"), apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply") });
  }
  /**
   * @param {string} key
   * @param {unknown} value Any JSON value.
   * @param {SetStateOptions & CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async setState(key, value, { ttl, ifVersion, ifAbsent, signal, idempotencyKey, ...others } = {}) {
    const [unknown] = Object.keys(others);
    if (unknown)
      this.#connection.warn(`setState ignores \`${unknown}\`: the cluster stores only the value of ${key}`);
    const duration = ttl instanceof Date ? Math.max(ttl.getTime() - Date.now(), 1) : ttl;
    const options = { ttl: duration, ifVersion, ifAbsent, signal, idempotencyKey };
    return this.#see(await this.#connection.client.state.set(key, value, options));
  }
  /**
   * A copy of the cached value.
   * @template [Value=any]
   * @param {string} key
   * @param {{ version?: number, defaultValue?: Value }} [options]
   * @returns {Value | null} `defaultValue` or null if there is no such value.
   */
  getState(key, { version, defaultValue } = {}) {
    const versions = this.#cached(key);
    const found = version === void 0 ? versions.at(-1) : versions.find((kept) => kept.version === version);
    const value = found ? structuredClone(found.value) : defaultValue ?? null;
    this.emit("stateAccessed", { key, value });
    return value;
  }
  /**
   * Reads the value from the cluster. It includes every write that any program has completed.
   * @template [Value=any]
   * @param {string} key
   * @param {{ defaultValue?: Value }} [options]
   * @returns {Promise<Value | null>}
   */
  async fetchState(key, { defaultValue } = {}) {
    const entry = await this.#connection.client.state.get(key);
    return entry ? entry.value : defaultValue ?? null;
  }
  /**
   * The cached keys, sorted.
   * @param {string} [pattern]
   */
  getStateKeys(pattern = "**") {
    this.#connection.assertOpen();
    return this.#cache.keys().filter(compilePattern(pattern)).sort();
  }
  /**
   * @param {string} key
   * @param {{ ifVersion?: number } & CallOptions} [options]
   * @returns {Promise<boolean>} Whether the key had a value.
   */
  async deleteState(key, options) {
    const existed = await this.#connection.client.state.delete(key, options);
    await this.#connection.seeWrite();
    return existed;
  }
  /**
   * The cached versions of a key since it was last created, oldest first.
   * @param {string} key
   * @returns {KeyVersion[]}
   */
  getStateVersions(key) {
    return this.#cached(key).slice(-this.#versionsMax()).map(showVersion);
  }
  /**
   * Writes the value of an earlier version as a new version.
   * @param {string} key
   * @param {number} version
   * @returns {Promise<StateEntry>}
   */
  async restoreStateVersion(key, version) {
    return this.#see(await this.#connection.client.state.restoreVersion(key, version));
  }
  /**
   * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
   * @returns {Promise<string>} The id of the snapshot.
   */
  async createSnapshot(options) {
    return (await this.#connection.client.state.createSnapshot(options)).id;
  }
  /**
   * Restores all keys of the cluster, or those with a `prefix`. Newer keys are deleted, unless `keepNew` is set.
   * @param {string} id
   * @param {RestoreOptions & CallOptions} [options]
   */
  async restoreSnapshot(id, options) {
    const restored = await this.#connection.client.state.restoreSnapshot(id, options);
    await this.#connection.seeWrite();
    return restored;
  }
  /**
   * Calls back for each change to a matching key, by any program.
   * @param {string} pattern A key, or a pattern such as `app.*` (one part) or `app.**` (any number of parts).
   * @param {(change: Change & { subscriptionId: string }) => unknown} callback
   * @returns {string} The id of the subscription.
   */
  subscribe(pattern, callback) {
    const matches = compilePattern(pattern);
    return this.#observe(
      "subscription",
      callback,
      (change, subscriptionId) => matches(change.key) ? callback({ ...structuredClone(change), subscriptionId }) : void 0
    );
  }
  /**
   * @param {Watcher} watcher
   * @returns {string} The id of the watcher.
   */
  watch({ keyPattern = "", condition = /* @__PURE__ */ __name(() => true, "condition"), callback }) {
    const expression = new RegExp(keyPattern);
    return this.#observe("watcher", callback, (change, watcherId) => {
      if (change.key.search(expression) < 0) return void 0;
      const copy2 = structuredClone(change);
      return condition(copy2.newValue, copy2.oldValue) ? callback({ ...copy2, watcherId }) : void 0;
    });
  }
  /**
   * @param {string} id
   * @returns {boolean} Whether the subscription or watcher existed.
   */
  unsubscribe(id) {
    const existed = this.#observers.delete(id);
    if (existed) this.#connection.count(`${id.split("-")[0]}Ended`);
    return existed;
  }
  /** @param {string} id */
  unwatch(id) {
    return this.unsubscribe(id);
  }
  /**
   * @param {'subscription' | 'watcher'} kind
   * @param {unknown} callback
   * @param {(change: Change, id: string) => unknown} observer
   */
  #observe(kind, callback, observer) {
    if (typeof callback !== "function") throw usage(`the callback of a ${kind} is not a function`);
    const id = `${kind}-${++this.#observerCount}`;
    this.#observers.set(id, (change) => observer(change, id));
    this.#connection.count(kind);
    return id;
  }
  /** @param {string} key */
  #cached(key) {
    this.#connection.assertOpen();
    if (key.startsWith(this.#cache.prefix)) return this.#cache.versions(key);
    throw usage(`${key} does not begin with state.cachePrefix: read it with fetchState`);
  }
  /** @param {StateEntry} entry */
  async #see(entry) {
    const isCached = this.#cache.versions(entry.key).some(({ rev, version }) => rev === entry.rev && version === entry.version);
    if (entry.key.startsWith(this.#cache.prefix) && !isCached) await this.#connection.seeWrite();
    return entry;
  }
  /** @returns {number} */
  #versionsMax() {
    const { enableVersioning, maxVersions } = this.#connection.clusterConfig.state;
    return enableVersioning ? maxVersions : 1;
  }
  async #load() {
    const changes2 = await this.#cache.load(this.#connection.client, this.#connection.signal);
    if (this.#isLoaded) for (const change of changes2) this.#announce(change);
    else this.#connection.count("stateKeys", changes2.length);
    this.#isLoaded = true;
  }
  /** @param {ClusterEvent} event */
  #apply(event) {
    const { snapshotId, metadata } = event.data;
    if (event.type === "snapshot.created") this.emit("snapshotCreated", { snapshotId, metadata });
    if (event.type === "snapshot.restored") this.emit("snapshotRestored", { snapshotId });
    const change = event.type === "state.changed" && this.#cache.apply(event, this.#versionsMax());
    if (change) this.#announce(change);
  }
  /** @param {Change} change */
  #announce(change) {
    this.#connection.count("stateChanged");
    this.#connection.count(
      "stateKeys",
      Number(change.newValue !== void 0) - Number(change.oldValue !== void 0)
    );
    for (const [id, observer] of [...this.#observers])
      callSafely(() => observer(change), id, this.#connection.warn);
    const { key, newValue: value, oldValue: previousValue } = structuredClone(change);
    const operation = value === void 0 ? "delete" : previousValue === void 0 ? "create" : "update";
    this.emit("stateChanged", { key, value, previousValue, operation });
    if (operation === "delete") this.emit("stateDeleted", { key, previousValue });
  }
};
function showVersion({ version, value, at, restoredFrom }) {
  const metadata = restoredFrom === void 0 ? {} : { restoredFrom: Number(restoredFrom) || restoredFrom };
  return { version, value: structuredClone(value), timestamp: at ? new Date(at) : null, metadata };
}
__name(showVersion, "showVersion");

// src/orchestrator/status.js
function systemStatus({ initialized, shuttingDown, uptime }, { status, isReachable }, connection) {
  const isRunning = initialized && !shuttingDown && isReachable;
  const unhealthyComponents = isReachable && status ? unhealthyParts(status) : ["cluster"];
  const count = /* @__PURE__ */ __name((name) => connection.counted(name), "count");
  const gauge = /* @__PURE__ */ __name((part2, name) => status?.components[part2]?.[name] ?? 0, "gauge");
  const part = /* @__PURE__ */ __name((name) => ({
    initialized,
    shuttingDown,
    healthy: isRunning && !unhealthyComponents.includes(name)
  }), "part");
  const activeWorkflows = gauge("workflowManager", "activeWorkflows");
  const queuedWorkflows = gauge("workflowManager", "queuedWorkflows");
  const waitingWorkflows = gauge("workflowManager", "waitingWorkflows");
  const queuedTasks = gauge("taskScheduler", "queuedTasks");
  const state = connection.clusterConfig.state ?? {};
  return {
    initialized,
    shuttingDown,
    healthy: isRunning && unhealthyComponents.length === 0,
    unhealthyComponents,
    uptime,
    cluster: structuredClone(status?.cluster),
    metrics: {
      workflowsCreated: count("workflowCreated"),
      workflowsCompleted: count("workflowCompleted"),
      workflowsFailed: count("workflowFailed"),
      tasksScheduled: count("taskScheduled"),
      tasksCompleted: count("taskCompleted"),
      componentMessages: count("messageSent") + count("messageQueued"),
      errors: count("error"),
      uptime
    },
    components: {
      workflowManager: {
        ...part("workflowManager"),
        activeWorkflows,
        queuedWorkflows,
        waitingWorkflows,
        totalWorkflows: activeWorkflows + queuedWorkflows + waitingWorkflows,
        metrics: {
          created: count("workflowCreated"),
          completed: count("workflowCompleted"),
          failed: count("workflowFailed"),
          cancelled: count("workflowCancelled"),
          retried: count("workflowRetried")
        }
      },
      componentCoordinator: {
        ...part("componentCoordinator"),
        totalComponents: gauge("componentCoordinator", "registeredComponents"),
        connectedComponents: gauge("componentCoordinator", "connectedComponents"),
        pendingMessages: gauge("componentCoordinator", "messagesWaiting"),
        metrics: {
          messagesSent: count("messageSent"),
          messagesReceived: count("messageReceived"),
          messagesQueued: count("messageQueued"),
          messagesFailed: count("messageFailed"),
          componentsConnected: count("componentConnected"),
          componentsDisconnected: count("componentDisconnected")
        }
      },
      taskScheduler: {
        ...part("taskScheduler"),
        totalTasks: count("taskScheduled"),
        queuedTasks,
        runningTasks: gauge("taskScheduler", "runningTasks"),
        completedTasks: count("taskCompleted"),
        failedTasks: count("taskFailed"),
        queueLength: queuedTasks,
        metrics: {
          scheduled: count("taskScheduled"),
          completed: count("taskCompleted"),
          failed: count("taskFailed"),
          cancelled: count("taskCancelled"),
          retried: count("taskRetried"),
          deadlocksDetected: count("deadlockDetected"),
          averageExecutionTime: count("executionTime") / Math.max(count("taskTimed"), 1),
          totalExecutionTime: count("executionTime")
        }
      },
      stateManager: {
        ...part("stateManager"),
        stateCount: count("stateKeys"),
        subscriptions: count("subscription") - count("subscriptionEnded"),
        watchers: count("watcher") - count("watcherEnded"),
        storageType: "rocksdb",
        persistenceEnabled: state.enablePersistence === true && !connection.isTemporary,
        versioningEnabled: state.enableVersioning === true,
        backupEnabled: state.enableBackup === true,
        metrics: {
          stateOperations: count("stateChanged"),
          subscriptions: count("subscription"),
          watchers: count("watcher")
        }
      }
    }
  };
}
__name(systemStatus, "systemStatus");
function unhealthyParts({ healthy, health, cluster }) {
  const down = cluster.nodes.filter((node) => node.role === "down").map((node) => node.id);
  const parts = [...health.unhealthyComponents, ...down];
  return healthy || parts.length > 0 ? parts : ["cluster"];
}
__name(unhealthyParts, "unhealthyParts");

// src/orchestrator/task-scheduler.js
init_errors();

// src/orchestrator/submissions.js
init_time();
var Submissions = class {
  static {
    __name(this, "Submissions");
  }
  /** `after` is a log index before the creation. @type {Set<{ after: number, done: Promise<unknown> }>} */
  #inFlight = /* @__PURE__ */ new Set();
  /** `until` is a log index at or after the creation. @type {Map<string, { until: number, details: Details }>} */
  #answered = /* @__PURE__ */ new Map();
  /**
   * @param {Client} client
   * @param {Details} details
   * @param {Promise<string>} request Resolves to the id.
   */
  track(client, details, request) {
    const transport = transportOf(client);
    const remember = /* @__PURE__ */ __name((id) => this.#answered.set(id, { until: transport.writtenIndex, details }), "remember");
    const submission = {
      after: transport.writtenIndex,
      // The pause lets the caller's code after `await` run first.
      done: request.then(remember, () => {
      }).then(() => sleep(0))
    };
    this.#inFlight.add(submission);
    submission.done.then(() => this.#inFlight.delete(submission));
    return request;
  }
  /**
   * The details of the submission that caused an event, unless another program caused it.
   * @param {ClusterEvent} created
   */
  async claim({ subject, rev }) {
    await Promise.all([...this.#inFlight].filter(({ after: after2 }) => after2 < rev).map(({ done }) => done));
    const details = this.#answered.get(subject)?.details;
    this.#answered.delete(subject);
    for (const [id, { until }] of this.#answered) {
      if (until >= rev) break;
      this.#answered.delete(id);
    }
    return details;
  }
};

// src/orchestrator/task-workers.js
init_errors();
init_time();
var TaskWorkers = class {
  static {
    __name(this, "TaskWorkers");
  }
  #connection;
  /** @type {Map<string, { options: HandlerOptions, handler: TaskHandler }>} */
  #actions = /* @__PURE__ */ new Map();
  /** By action, or by the empty text for the shared worker. @type {Map<string, Worker>} */
  #workers = /* @__PURE__ */ new Map();
  /** @type {Promise<void>[]} */
  #runs = [];
  /** Present while the orchestrator is running. @type {AbortController | undefined} */
  #life;
  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({ start: /* @__PURE__ */ __name(() => this.#start(), "start"), stop: /* @__PURE__ */ __name(() => this.#stop(), "stop") });
  }
  /**
   * @param {string} action
   * @param {HandlerOptions} options
   * @param {TaskHandler} handler
   */
  add(action, options, handler) {
    if (this.#actions.has(action)) throw usage(`${action} already has a handler`);
    if (this.#life) this.#offer(action, options, handler, this.#life.signal);
    this.#actions.set(action, { options, handler });
  }
  async #start() {
    this.#life = new AbortController();
    for (const [action, { options, handler }] of this.#actions)
      this.#offer(action, options, handler, this.#life.signal);
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.connected()));
  }
  /**
   * @param {string} action
   * @param {HandlerOptions} options
   * @param {TaskHandler} handler
   * @param {AbortSignal} signal
   */
  #offer(action, options, handler, signal) {
    const key = Object.keys(options).length === 0 ? "" : action;
    if (this.#workers.get(key)?.task(action, handler)) return;
    const { client, given, warn } = this.#connection;
    const slots = given.maxConcurrentTasks ?? DEFAULTS.maxConcurrentTasks;
    const worker = new Worker(client, { slots, ...options, onWarning: warn }).task(action, handler);
    this.#workers.set(key, worker);
    const run = Promise.resolve().then(() => worker.run({ signal })).finally(() => this.#workers.delete(key));
    this.#runs.push(
      run.catch((error) => {
        if (signal.aborted) throw error;
        this.#connection.report(error);
      })
    );
  }
  async #stop() {
    this.#life?.abort();
    this.#life = void 0;
    await settleAll(this.#runs.splice(0));
  }
};

// src/orchestrator/views.js
init_errors();
var WorkflowState = Object.freeze({
  PENDING: "pending",
  RUNNING: "running",
  PAUSED: "paused",
  COMPLETED: "completed",
  FAILED: "failed",
  CANCELLED: "cancelled"
});
var StepState = Object.freeze({
  PENDING: "pending",
  RUNNING: "running",
  COMPLETED: "completed",
  FAILED: "failed",
  SKIPPED: "skipped"
});
var TaskState = Object.freeze({
  PENDING: "pending",
  QUEUED: "queued",
  RUNNING: "running",
  COMPLETED: "completed",
  FAILED: "failed",
  CANCELLED: "cancelled",
  BLOCKED: "blocked"
});
var WORKFLOW_STATES = { queued: "pending", waiting: "running", cancelling: "running", timed_out: "failed" };
var STEP_STATES = {
  ready: "pending",
  evaluating: "running",
  waiting: "running",
  retrying: "running",
  cancelled: "skipped",
  timed_out: "failed"
};
var TASK_STATES = { retrying: "pending", timed_out: "failed" };
function workflowStatus(run) {
  const steps = run.steps.map((step) => ({
    id: step.id,
    name: step.name,
    state: STEP_STATES[step.status] ?? step.status,
    startedAt: date(step.startedAt),
    completedAt: date(step.endedAt),
    result: step.output,
    error: step.error
  }));
  const currentStep = steps.filter(({ state }) => state !== "pending" && state !== "running").length;
  return {
    id: run.id,
    name: run.workflow,
    state: WORKFLOW_STATES[run.status] ?? run.status,
    conclusion: run.conclusion,
    currentStep,
    totalSteps: steps.length,
    progress: currentStep / steps.length * 100,
    createdAt: new Date(run.createdAt),
    startedAt: date(run.startedAt),
    completedAt: date(run.endedAt),
    retryCount: run.steps.reduce((sum, step) => sum + Math.max(step.attempts - 1, 0), 0),
    waitingFor: run.waitingFor,
    result: run.outputs,
    error: run.error,
    steps
  };
}
__name(workflowStatus, "workflowStatus");
function taskStatus(task) {
  const startedAt = date(task.startedAt);
  const completedAt = date(task.endedAt);
  return {
    id: task.id,
    name: task.name,
    type: task.action,
    state: TASK_STATES[task.status] ?? task.status,
    priority: task.priority,
    scheduledAt: new Date(task.createdAt),
    startedAt,
    completedAt,
    executionTime: startedAt && completedAt && completedAt.getTime() - startedAt.getTime(),
    retryCount: Math.max(task.attempts - 1, 0),
    dependencies: task.dependencies,
    dependenciesMet: task.waitingFor?.reason !== "dependencies" && task.error?.code !== "DEPENDENCY_FAILED",
    waitingFor: task.waitingFor,
    result: task.output,
    error: task.error
  };
}
__name(taskStatus, "taskStatus");
function statusesOfTaskState(state) {
  const renamed = Object.keys(TASK_STATES).filter((status) => TASK_STATES[status] === state);
  return state === "pending" ? renamed : [state, ...renamed];
}
__name(statusesOfTaskState, "statusesOfTaskState");
function failureError(failure, { workflowId, taskId, componentId }) {
  const { code = "TIMED_OUT", message = "the time limit was exceeded" } = failure ?? {};
  return new OrcError(code, message, { workflowId, taskId, componentId });
}
__name(failureError, "failureError");
function date(time) {
  return time ? new Date(time) : null;
}
__name(date, "date");

// src/orchestrator/task-scheduler.js
var TaskPriority = Object.freeze({ LOW: 1, NORMAL: 2, HIGH: 3, CRITICAL: 4, URGENT: 5 });
var TRANSITIONS = {
  "task.queued": ["taskQueued", "queued"],
  "task.assigned": ["taskStarted", "running"],
  "task.completed": ["taskCompleted", "completed"],
  "task.cancelled": ["taskCancelled", "cancelled"],
  "task.failed": ["taskFailed", "failed"],
  "task.timedOut": ["taskFailed", "failed"]
};
var TaskScheduler = class extends Emitter {
  static {
    __name(this, "TaskScheduler");
  }
  #connection;
  #workers;
  /** @type {Submissions<{ task?: TaskDefinition, options?: TaskOptions }>} */
  #submissions = new Submissions();
  /** The tasks that have not ended. Only their first event has their name. */
  #live = (
    /** @type {Map<string, { task: Partial<TaskSummary>, startedAt?: number }>} */
    /* @__PURE__ */ new Map()
  );
  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    this.#workers = new TaskWorkers(connection);
    connection.join({ load: /* @__PURE__ */ __name(async () => this.#live.clear(), "load"), apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply") });
  }
  /**
   * Executes the tasks and steps of an action in this process.
   * @template [Payload=any]
   * @param {string} action
   * @param {(task: RunningTask<Payload>, context: TaskContext) => unknown} [handler] Returns the result, or
   *   throws. Without a handler, each task is emitted as `executeTask`.
   * @param {HandlerOptions} [options]
   */
  registerTask(action, handler = (task, context) => this.#emitTask(task, context), options = {}) {
    checkHandler(action, handler);
    this.#workers.add(
      action,
      options,
      (task, context) => handler({ ...task, type: task.action, workflowId: task.runId }, context)
    );
  }
  /**
   * Schedules a task. Its events follow after this call has resolved.
   * @param {TaskDefinition} task
   * @param {TaskOptions} [options]
   * @returns {Promise<string>} The id of the task.
   */
  async scheduleTask(task, options = {}) {
    const { autoStart = true, signal, idempotencyKey } = options;
    if (!autoStart) throw usage("a task starts by itself: to hold it, give it `runAt` or `dependencies`");
    const { client, given } = this.#connection;
    const request = client.tasks.schedule(toTaskRequest(task, options, given), { signal, idempotencyKey });
    return this.#submissions.track(client, { task, options }, request);
  }
  /**
   * Only checks that the task exists, because it starts by itself.
   * @param {string} id
   */
  async startTask(id) {
    await this.#connection.client.tasks.get(id);
  }
  /**
   * @param {string} id
   * @param {string} [reason]
   */
  async cancelTask(id, reason) {
    await this.#connection.client.tasks.cancel(id, { reason });
  }
  /**
   * Schedules a failed task again.
   * @param {string} id
   * @returns {Promise<string>} The id of the new task.
   */
  async retryTask(id) {
    const { client } = this.#connection;
    return this.#submissions.track(client, {}, client.tasks.retry(id));
  }
  /**
   * @param {string} id
   * @returns {Promise<TaskStatus>}
   */
  async getTaskStatus(id) {
    return taskStatus(await this.#connection.client.tasks.get(id));
  }
  /**
   * The newest tasks in a state, without their results.
   * @param {TaskStateName} state
   * @param {{ limit?: number }} [options] `limit` is 500 by default.
   * @returns {Promise<TaskStatus[]>}
   */
  async getTasksByState(state, { limit = 500 } = {}) {
    const tasks = [];
    for await (const task of this.#connection.client.tasks.list({ status: statusesOfTaskState(state) })) {
      if (tasks.push(taskStatus(task)) >= limit) break;
    }
    return tasks;
  }
  /**
   * Returns the status once the task has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<TaskStatus>}
   */
  async waitForTask(id, options) {
    const { tasks } = this.#connection.client;
    return this.#connection.whileOpen(
      options?.signal,
      (signal) => tasks.wait(id, { ...options, signal }).then(taskStatus)
    );
  }
  /**
   * @param {RunningTask} task
   * @param {TaskContext} context
   */
  #emitTask(task, context) {
    return new Promise((resolve2, reject) => {
      const callback = /* @__PURE__ */ __name((error, result) => error ? reject(error) : resolve2(result), "callback");
      if (this.emit("executeTask", { taskId: task.id, task, context, callback })) return;
      reject(new TaskError("NO_HANDLER", `${task.action} has no handler, and executeTask has no listener`));
    });
  }
  /** @param {ClusterEvent} event */
  async #apply(event) {
    const { type, data } = event;
    if (type === "deadlock.detected") this.#announce("deadlockDetected", { id: data.work });
    if (data.runId) return;
    if (type === "task.created") await this.#onCreated(event);
    if (type === "task.attemptFailed" && data.retryAt) this.#connection.count("taskRetried");
    if (Object.hasOwn(TRANSITIONS, type)) this.#onTransition(event);
  }
  /** @param {ClusterEvent} event */
  async #onCreated(event) {
    const { taskId, name, action, priority, status } = event.data;
    const own = await this.#submissions.claim(event);
    if (own) this.#connection.missingWorkers.watch(taskId);
    const task = { id: taskId, name, type: action, priority, payload: own?.task?.payload, state: status };
    this.#live.set(taskId, { task });
    this.#announce("taskScheduled", { taskId, task, options: own?.options ?? {} });
    if (status === "queued") this.emit("taskQueued", { taskId, task });
  }
  /** @param {ClusterEvent} event */
  #onTransition({ type, at, data: { taskId, output, error } }) {
    const [name, state] = TRANSITIONS[type];
    const known = this.#live.get(taskId);
    if (known && state === "running") known.startedAt ??= Date.parse(at);
    if (state !== "queued" && state !== "running") this.#live.delete(taskId);
    if (state === "completed" && known?.startedAt) {
      this.#connection.count("taskTimed");
      this.#connection.count("executionTime", Date.parse(at) - known.startedAt);
    }
    this.#announce(name, {
      taskId,
      task: { ...known?.task, id: taskId, state },
      ...state === "completed" && { result: output },
      ...state === "failed" && { error: failureError(error, { taskId }) }
    });
  }
  /**
   * @template {keyof TaskEvents} Name
   * @param {Name} name
   * @param {TaskEvents[Name]} payload
   */
  #announce(name, payload) {
    this.#connection.count(name);
    this.emit(name, payload);
  }
};
function toTaskRequest({ type, ...task }, options, { tasks = {}, ...given }) {
  if (typeof (task.retry ?? {}) !== "object") throw usage("`retry` is an object, as in { limit: 3 }");
  const attempts = given.enableErrorRecovery === false ? 1 : tasks.maxRetryAttempts ?? given.retryAttempts;
  const limit = options.maxRetries === void 0 ? attempts : options.maxRetries + 1;
  return {
    ...task,
    action: task.action ?? type,
    priority: task.priority ?? options.priority,
    timeout: task.timeout ?? options.timeout ?? tasks.taskTimeout,
    retry: { limit, delay: options.retryDelay ?? tasks.retryDelay ?? given.retryDelay, ...task.retry }
  };
}
__name(toTaskRequest, "toTaskRequest");

// src/orchestrator/workflow-manager.js
init_errors();
var TRANSITIONS2 = {
  "workflow.started": ["workflowStarted", "running"],
  "workflow.paused": ["workflowPaused", "paused"],
  "workflow.resumed": ["workflowResumed", "running"],
  "workflow.completed": ["workflowCompleted", "completed"],
  "workflow.cancelled": ["workflowCancelled", "cancelled"],
  "workflow.failed": ["workflowFailed", "failed"],
  "workflow.timedOut": ["workflowFailed", "failed"]
};
var WorkflowManager = class extends Emitter {
  static {
    __name(this, "WorkflowManager");
  }
  #connection;
  /** @type {Submissions<{ definition?: WorkflowDefinition }>} */
  #submissions = new Submissions();
  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    connection.join({ apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply") });
  }
  /**
   * Starts a workflow. Its events follow after this call has resolved.
   * @param {WorkflowDefinition | string} definition A definition, or the name of a stored workflow.
   * @param {WorkflowOptions} [options]
   * @returns {Promise<string>} The id of the workflow.
   */
  async createWorkflow(definition, { autoStart = true, ...options } = {}) {
    if (!autoStart)
      throw usage("a workflow starts at once: to hold it, begin it with a step that waits for a signal");
    const { client, given } = this.#connection;
    const inline = typeof definition === "string" ? void 0 : definition;
    const request = client.runs.start(inline ? toWorkflowFile(inline, given) : definition, options);
    return this.#submissions.track(client, { definition: inline }, request);
  }
  /**
   * Only checks that the workflow exists, because it has started by itself.
   * @param {string} id
   */
  async startWorkflow(id) {
    await this.#connection.client.runs.get(id);
  }
  /** @param {string} id */
  async pauseWorkflow(id) {
    await this.#connection.client.runs.pause(id);
  }
  /** @param {string} id */
  async resumeWorkflow(id) {
    await this.#connection.client.runs.resume(id);
  }
  /**
   * @param {string} id
   * @param {string} [reason]
   */
  async cancelWorkflow(id, reason) {
    await this.#connection.client.runs.cancel(id, { reason });
  }
  /**
   * Continues a failed workflow from its failed steps.
   * @param {string} id
   * @returns {Promise<string>} The id of the new workflow.
   */
  async retryWorkflow(id) {
    const { client } = this.#connection;
    const newId = await this.#submissions.track(client, {}, client.runs.retry(id));
    this.#connection.count("workflowRetried");
    return newId;
  }
  /**
   * @param {string} id
   * @returns {Promise<WorkflowStatus>}
   */
  async getWorkflowStatus(id) {
    return workflowStatus(await this.#connection.client.runs.get(id));
  }
  /**
   * Returns the status once the workflow has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<WorkflowStatus>}
   */
  async waitForWorkflow(id, options) {
    const { runs } = this.#connection.client;
    return this.#connection.whileOpen(
      options?.signal,
      (signal) => runs.wait(id, { ...options, signal }).then(workflowStatus)
    );
  }
  /** @param {ClusterEvent} event */
  async #apply(event) {
    const { type, data } = event;
    const workflowId = data.runId;
    if (type === "workflow.created") {
      const own = await this.#submissions.claim(event);
      if (own) this.#connection.missingWorkers.watch(workflowId);
      const definition = own?.definition ?? { name: data.workflow };
      this.#announce("workflowCreated", { workflowId, definition });
    } else if (Object.hasOwn(TRANSITIONS2, type)) {
      const [name, state] = TRANSITIONS2[type];
      const workflow = {
        id: workflowId,
        name: data.workflow,
        state,
        conclusion: data.conclusion,
        result: data.outputs
      };
      const failure = state === "failed" && { error: failureError(data.error, { workflowId }) };
      this.#announce(name, { workflowId, workflow, ...failure });
    } else if (type.startsWith("step.")) {
      const step = { workflowId, stepIndex: data.step, step: { id: data.stepId } };
      if (type === "step.started") this.emit("stepStarted", step);
      if (type === "step.completed") this.emit("stepCompleted", { ...step, result: data.output });
      if (type === "step.failed" || type === "step.timedOut") {
        this.emit("stepFailed", { ...step, error: failureError(data.error, { workflowId }) });
      }
    }
  }
  /**
   * @template {keyof WorkflowEvents} Name
   * @param {Name} name
   * @param {WorkflowEvents[Name]} payload
   */
  #announce(name, payload) {
    this.#connection.count(name);
    this.emit(name, payload);
  }
};
function toWorkflowFile(definition, given) {
  const { enableErrorRecovery, workflow = {} } = withInherited(given);
  const isRetryOff = enableErrorRecovery === false || workflow.enableRetry === false;
  const limit = isRetryOff ? 1 : workflow.maxRetryAttempts;
  const retry = (limit ?? workflow.retryDelay) === void 0 ? void 0 : { limit, delay: workflow.retryDelay };
  const defaults = { timeout: workflow.stepTimeout, retry, ...definition.defaults };
  return { timeout: workflow.workflowTimeout, ...definition, defaults, steps: toSteps(definition.steps) };
}
__name(toWorkflowFile, "toWorkflowFile");
function toSteps(steps) {
  if (!Array.isArray(steps)) return steps;
  return steps.map((original) => {
    if (original?.constructor !== Object) return original;
    const { dependencies, ...step } = original;
    if (dependencies?.length > 0) step.needs = [step.needs ?? [], dependencies].flat();
    if (step.type === "delay" && step.wait === void 0) step.delay ??= 1e3;
    if (step.steps) step.steps = toSteps(step.steps);
    return step;
  });
}
__name(toSteps, "toSteps");

// src/orchestrator/orchestrator.js
var SystemOrchestrator = class extends Emitter {
  static {
    __name(this, "SystemOrchestrator");
  }
  #connection;
  #monitor;
  /** @type {Promise<void> | undefined} */
  #starting;
  /** @type {Promise<void> | undefined} */
  #stopping;
  /** Defined while the orchestrator is running. @type {number | undefined} */
  #startedAt;
  /**
   * Checks the settings, and connects to nothing yet.
   * @param {OrchestratorConfig} [config]
   */
  constructor(config = {}) {
    const warn = config.onWarning ?? printWarning;
    super(warn);
    const { errors, warnings } = validateConfig(config);
    if (errors.length > 0) throw usage(`the configuration is not valid: ${errors.join("; ")}`);
    for (const warning of warnings) warn(warning);
    const connection = new Connection(config, (error) => this.#emitError(error) || warn(error.message));
    this.#connection = connection;
    this.#monitor = new StatusMonitor(connection);
    this.config = withDefaults(config);
    this.workflowManager = new WorkflowManager(connection, this);
    this.taskScheduler = new TaskScheduler(connection, this);
    this.componentCoordinator = new ComponentCoordinator(connection, this);
    this.stateManager = new StateManager(connection, this);
    connection.join({ apply: /* @__PURE__ */ __name((event) => this.#apply(event), "apply") });
  }
  /** The plain client, for the rest of the HTTP API. */
  get client() {
    return this.#connection.client;
  }
  /**
   * Joins the cluster at `url` or `ORC_ADDR`. Without either, it starts its own. The process then stays
   * alive until `shutdown()`.
   */
  async initialize() {
    if (this.#stopping) throw usage("the orchestrator was shut down: create a new one");
    this.#starting ??= this.#start();
    return this.#starting;
  }
  /** Lets running handlers finish, disconnects, and stops the cluster if `initialize()` started it. */
  shutdown() {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }
  /** @type {WorkflowManager['createWorkflow']} */
  createWorkflow = /* @__PURE__ */ __name((definition, options) => this.workflowManager.createWorkflow(definition, options), "createWorkflow");
  /** @type {WorkflowManager['waitForWorkflow']} */
  waitForWorkflow = /* @__PURE__ */ __name((id, options) => this.workflowManager.waitForWorkflow(id, options), "waitForWorkflow");
  /** @type {TaskScheduler['registerTask']} */
  registerTask = /* @__PURE__ */ __name((action, handler, options) => this.taskScheduler.registerTask(action, handler, options), "registerTask");
  /** @type {TaskScheduler['scheduleTask']} */
  scheduleTask = /* @__PURE__ */ __name((task, options) => this.taskScheduler.scheduleTask(task, options), "scheduleTask");
  /** @type {TaskScheduler['waitForTask']} */
  waitForTask = /* @__PURE__ */ __name((id, options) => this.taskScheduler.waitForTask(id, options), "waitForTask");
  /** @type {ComponentCoordinator['sendMessage']} */
  sendMessage = /* @__PURE__ */ __name((id, message, options) => this.componentCoordinator.sendMessage(id, message, options), "sendMessage");
  /**
   * The status as it was a moment ago.
   * @returns {SystemStatus}
   */
  getStatus() {
    const initialized = this.#startedAt !== void 0;
    const uptime = this.#startedAt === void 0 ? 0 : Math.round(performance.now() - this.#startedAt);
    const shuttingDown = initialized && this.#stopping !== void 0;
    return systemStatus({ initialized, shuttingDown, uptime }, this.#monitor, this.#connection);
  }
  /**
   * Reads the status from the cluster.
   * @returns {Promise<SystemStatus>}
   */
  async fetchStatus() {
    await Promise.all([this.#monitor.refresh(), this.#connection.catchUp()]);
    return this.getStatus();
  }
  /** Gives the cluster the settings that were passed to the constructor. This affects all its users. */
  async configureCluster() {
    await this.client.request("PUT", "/cluster/config", { body: clusterSettings(this.#connection.given) });
    await this.#connection.seeWrite();
  }
  async #start() {
    try {
      await this.#connection.open();
    } catch (error) {
      await this.#connection.close().catch(() => {
      });
      this.#starting = void 0;
      throw error;
    }
    this.#startedAt = performance.now();
    if (this.config.enableMonitoring) this.#checkHealth(this.#connection.signal);
    this.emit("initialized", void 0);
  }
  async #stop() {
    await Promise.allSettled([this.#starting]);
    if (this.#startedAt === void 0) return;
    try {
      await this.#connection.close();
    } finally {
      this.#startedAt = void 0;
      this.emit("shutdown", void 0);
    }
  }
  /** @param {AbortSignal} signal */
  async #checkHealth(signal) {
    for (; ; ) {
      await sleep(this.config.healthCheckInterval, signal);
      const refresh = this.#monitor.refresh().catch((error) => {
        if (!this.#stopping) this.emit("healthCheckError", error);
      });
      await within(ANSWER_TIMEOUT2, refresh);
      if (this.#stopping) return;
      const status = this.getStatus();
      if (status.healthy) this.emit("healthCheckPassed", status);
      else this.emit("healthCheckFailed", { unhealthyComponents: status.unhealthyComponents });
    }
  }
  /** @param {ClusterEvent} event */
  #apply({ type, data }) {
    const subject = { workflowId: data.runId, taskId: data.taskId, componentId: data.componentId };
    if (type === "error") this.#emitError(new OrcError(data.code, data.message, subject));
    if (type === "error.recovered") this.emit("errorRecovered", failureError(data, subject));
    if (type === "error.recoveryFailed") {
      const originalError = failureError(data.originalError, subject);
      this.emit("errorRecoveryFailed", {
        originalError,
        recoveryError: failureError(data.recoveryError, subject)
      });
    }
    if (type === "health.checkFailed" && this.config.enableMonitoring) {
      this.emit("healthCheckFailed", { unhealthyComponents: data.unhealthyComponents, node: data.node });
    }
  }
  /** @param {OrcError} error */
  #emitError(error) {
    this.#connection.count("error");
    return this.emit("error", error);
  }
};

// src/orchestrator/factory.js
var OrchestratorFactory = Object.freeze({
  development: preset({
    healthCheckInterval: 6e4,
    enableErrorRecovery: false,
    state: { enablePersistence: false, enableBackup: false }
  }),
  production: preset({
    maxConcurrentWorkflows: 50,
    maxConcurrentTasks: 200,
    healthCheckInterval: 15e3,
    state: { enablePersistence: true, enableBackup: true, storageType: "database" }
  }),
  testing: preset({
    maxConcurrentWorkflows: 5,
    maxConcurrentTasks: 10,
    healthCheckInterval: 5e3,
    enableMonitoring: false,
    enableErrorRecovery: false,
    state: { enablePersistence: false, enableVersioning: false, enableBackup: false }
  })
});
var OrchestratorUtils = Object.freeze({
  validateConfig,
  mergeConfig,
  /**
   * Returns a function for the health endpoint of a server. The function asks the cluster and never rejects.
   * @param {SystemOrchestrator} orchestrator
   */
  createHealthCheck(orchestrator) {
    return async () => {
      await within(ANSWER_TIMEOUT2, orchestrator.fetchStatus()).catch(() => {
      });
      const status = orchestrator.getStatus();
      return { healthy: status.healthy, timestamp: /* @__PURE__ */ new Date(), status };
    };
  }
});
function preset(settings) {
  return (config = {}) => {
    const state = { enablePersistence: config.enablePersistence };
    const { storageType, ...presetState } = settings.state ?? {};
    const orchestrator = new SystemOrchestrator(
      mergeConfig({ ...settings, state: presetState }, { state }, config)
    );
    if (storageType && !config.state?.storageType) orchestrator.config.state.storageType = storageType;
    return orchestrator;
  };
}
__name(preset, "preset");
// Annotate the CommonJS export names for ESM import in node:
0 && (module.exports = {
  Client,
  ComponentCoordinator,
  ComponentState,
  DevCluster,
  FunctionTest,
  MessageType,
  OrcError,
  OrchestratorFactory,
  OrchestratorUtils,
  StateManager,
  StateOperation,
  StateType,
  StepError,
  StepState,
  SystemOrchestrator,
  TaskError,
  TaskPriority,
  TaskScheduler,
  TaskState,
  Worker,
  WorkflowManager,
  WorkflowState,
  ask,
  checkFunctions,
  defineFunction,
  fetchValue,
  setVars,
  storeValue,
  withFlow
});
