// Starts a real PostgreSQL server on the loopback interface. It syncs its writes, so that it can be killed.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chownSync, existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import pg from "pg";

import { eventually, startProgram, temporaryFolder } from "../cluster.js";
import { HOST, freePorts } from "../servers.js";

const DEBIAN_FOLDER = "/usr/lib/postgresql";

// Sequence numbers and counts fit into a number.
pg.types.setTypeParser(pg.types.builtins.INT8, Number);

/**
 * Starts a server. The role `postgres` needs no password, and other roles need theirs.
 * With `tls`, the server has a certificate for `localhost`, and the file `authority` verifies it.
 */
export async function startPostgres(t, { tls = false, settings = {} } = {}) {
  const [folder, [port]] = [temporaryFolder(), await freePorts(1)];
  // PostgreSQL refuses to run as root.
  const idOf = (flag) => Number(execFileSync("id", [flag, "postgres"]));
  const [initdb, postgres] = ["initdb", "postgres"].map(programPath);
  const options = { cwd: folder, ...(process.getuid() === 0 && { uid: idOf("-u"), gid: idOf("-g") }) };
  if (options.uid) chownSync(folder, options.uid, options.gid);
  execFileSync(
    initdb,
    ["-D", "data", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust"],
    options,
  );
  const rules = [`host all postgres ${HOST}/32 trust`, `host all all ${HOST}/32 scram-sha-256`];
  writeFileSync(join(folder, "data/pg_hba.conf"), rules.join("\n"));
  if (tls) makeCertificates(options);
  const all = {
    ...{ port, listen_addresses: HOST, unix_socket_directories: "", dynamic_shared_memory_type: "mmap" },
    ...(tls && { ssl: "on", ssl_cert_file: "../server.pem", ssl_key_file: "../server.key" }),
    ...settings,
  };
  const args = ["-D", "data", ...Object.entries(all).map(([name, value]) => `--${name}=${value}`)];

  const server = { port, authority: join(folder, "authority.pem") };
  /** The result has the `url` for `postgres.url`, and `query`, which returns rows. */
  server.database = (name) => {
    const url = `postgres://postgres@${HOST}:${port}/${name}`;
    return { name, url, query: (text, values) => query(url, text, values) };
  };
  server.query = server.database("postgres").query;
  server.createDatabase = async (name) => {
    await server.query(`CREATE DATABASE ${name}`);
    return server.database(name);
  };
  server.start = async () => {
    const program = (server.program = startProgram(t, postgres, args, options));
    // An immediate shutdown ends the child processes and frees the shared memory.
    t.after(() => program.kill("SIGQUIT"));
    await eventually("PostgreSQL is ready", async () => program.child.exitCode !== null || server.query("SELECT"));
    assert.equal(program.child.exitCode, null, program.output);
  };
  /** Kills all processes of the server at once. */
  server.kill = async () => {
    const { child, exited } = server.program;
    child.kill("SIGSTOP");
    for (const pid of childrenOf(child.pid)) process.kill(pid, "SIGKILL");
    child.kill("SIGKILL");
    await exited;
  };
  await server.start();
  return server;
}

/** Each query has its own connection, so it works after a restart of the server. */
async function query(connectionString, text, values) {
  const client = new pg.Client({ connectionString }).on("error", () => {});
  await client.connect();
  try {
    return (await client.query(text, values)).rows;
  } finally {
    await client.end();
  }
}

function programPath(name) {
  const versions = existsSync(DEBIAN_FOLDER) ? readdirSync(DEBIAN_FOLDER).sort((a, b) => b - a) : [];
  const folders = [...process.env.PATH.split(":"), ...versions.map((version) => `${DEBIAN_FOLDER}/${version}/bin`)];
  const path = folders.map((folder) => join(folder, name)).find(existsSync);
  return path ?? assert.fail(`${name} is missing: install the package postgresql`);
}

function makeCertificates(options) {
  const create = (name, ...more) => {
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", `${name}.key`];
    const args = ["req", "-x509", ...key, "-out", `${name}.pem`, "-subj", `/CN=${name}`, ...more];
    execFileSync("openssl", args, { ...options, stdio: "pipe" });
  };
  create("authority");
  const extensions = ["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"];
  create("server", "-CA", "authority.pem", "-CAkey", "authority.key", ...extensions);
}

function childrenOf(parent) {
  const parentOf = (pid) => {
    try {
      return Number(/^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))[1]);
    } catch {
      return undefined;
    }
  };
  return readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0 && parentOf(pid) === parent);
}
