// Starts `orc dev` as a child process that cannot outlive this process.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { messageOf, OrcError } from '../errors.js';
import { within } from '../time.js';

/** @import { AddressInfo } from 'node:net' */
/** @import { DevCluster } from './index.js' */

const START_TIMEOUT = 60_000;
/** The shell becomes `orc`. A subshell stops it when stdin closes, which happens even after SIGKILL. */
const UNTIL_STDIN_CLOSES = 'exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@"';

/**
 * @param {string | undefined} dataDir Without a folder, the data is deleted when the cluster stops.
 * @returns {Promise<DevCluster>}
 */
export async function start(dataDir) {
  const storage = dataDir ? ['--data-dir', dataDir] : ['--ephemeral'];
  const command = [process.env.ORC_BIN || 'orc', 'dev', '--port', String(await freePort()), ...storage];
  // In a process group of its own, the cluster survives Ctrl-C, so that workers can still drain.
  const child = spawn('/bin/sh', ['-c', UNTIL_STDIN_CLOSES, 'sh', ...command], { detached: true });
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
  throw new OrcError(
    'START_FAILED',
    `\`${command.join(' ')}\` did not start: ${output.trim() || (await ended)}`,
    {
      hint: 'pass `url` or set ORC_ADDR to join a cluster, or set ORC_BIN to the path of the program `orc`',
    },
  );
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}
