// Starts `orc dev` as a child process that cannot outlive this process.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:fs';
import { access, mkdir, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { messageOf, OrcError } from '../errors.js';
import { sleep, within } from '../time.js';
import { findProgram } from './program.js';

/** @import { AddressInfo } from 'node:net' */
/** @import { DevCluster } from './index.js' */

const START_TIMEOUT = 60_000;
/** The cluster of a program that has just been killed needs a moment to release its folder. */
const LOCK_TIMEOUT = 5000;
const LOCK_PAUSE = 100;
const EXIT_LOCKED = 111;
/**
 * The shell becomes `orc`. A subshell stops it when stdin closes, which happens even after SIGKILL.
 * `orc` gets the locked data folder `$1` as its stdin, so the lock ends with it and its children do not inherit it.
 */
const SCRIPT = `exec 3<&0
if [ -n "$1" ]; then exec <"$1"; flock -n 0 2>/dev/null; [ $? != 1 ] || exit ${EXIT_LOCKED}; fi
shift
(read -r _ <&3; kill $$) </dev/null >/dev/null 2>&1 &
exec "$@"`;

/**
 * Rejects with an error that has `isFolderUnavailable: true` if the folder is in use or cannot be written.
 * @param {string | undefined} dataDir Without a folder, the data is deleted when the cluster stops.
 * @returns {Promise<DevCluster>}
 */
export async function start(dataDir) {
  if (dataDir) await prepareFolder(dataDir);
  const deadline = performance.now() + LOCK_TIMEOUT;
  for (; performance.now() < deadline; await sleep(LOCK_PAUSE)) {
    const cluster = await startUnlessLocked(dataDir);
    if (cluster) return cluster;
  }
  throw folderUnavailable(`another orchestrator is using the folder ${dataDir}`);
}

/** @param {string} dataDir */
async function prepareFolder(dataDir) {
  try {
    const isNew = await mkdir(dataDir, { recursive: true, mode: 0o700 });
    // The folder will hold the cluster's key.
    if (isNew) await writeFile(join(dataDir, '.gitignore'), '*\n');
    await access(dataDir, constants.W_OK);
  } catch (error) {
    throw folderUnavailable(`the folder ${dataDir} cannot be written (${messageOf(error)})`);
  }
}

/** @param {string} detail */
function folderUnavailable(detail) {
  const hint = 'pass another state.storagePath, or `url` to share a cluster';
  return Object.assign(new OrcError('START_FAILED', detail, { hint }), { isFolderUnavailable: true });
}

/** @param {string | undefined} dataDir */
async function startUnlessLocked(dataDir) {
  const storage = dataDir ? ['--data-dir', dataDir] : ['--ephemeral'];
  const port = dataDir ? lastingPort() : await freePort();
  const command = [findProgram(), 'dev', '--port', String(port), ...storage];
  // In a process group of its own, the cluster survives Ctrl-C, so that workers can still drain.
  const child = spawn('/bin/sh', ['-c', SCRIPT, 'sh', dataDir ?? '', ...command], { detached: true });
  const ended = once(child, 'close').catch(messageOf);
  const stop = async () => {
    child.stdin.destroy();
    await ended;
  };

  let output = '';
  /** @type {string | undefined} */
  let url;
  const ready = new Promise((resolve) => {
    const read = (/** @type {string} */ text) => {
      output = (output + text).slice(-4096);
      url ??= /^node-1 pid \d+ (\S+) /m.exec(output)?.[1];
      // The banner follows the election of a leader.
      if (url && output.includes('/api/v1')) resolve(undefined);
    };
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', read);
  });
  const isInTime = await within(START_TIMEOUT, Promise.race([ready, ended]));
  if (isInTime && url && child.exitCode === null && child.signalCode === null) return { url, stop };

  await stop();
  if (child.exitCode === EXIT_LOCKED) return undefined;
  throw new OrcError(
    'START_FAILED',
    `\`${command.join(' ')}\` did not start: ${output.trim() || (await ended)}`,
    {
      hint: 'pass `url` or set ORC_ADDR to join a cluster, or set ORC_BIN to the path of the program `orc`',
    },
  );
}

/** A folder keeps its ports, so they lie below those of outgoing connections. `orc dev` skips busy ones. */
function lastingPort() {
  return 20_000 + Math.floor(Math.random() * 10_000);
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}
