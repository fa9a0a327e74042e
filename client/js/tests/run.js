// Runs the tests in the given folders and files, or all. `node --test` takes no folders, so this script
// names the files. Paths are relative to the package or to the working directory.

import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { PACKAGE } from './support/waiting.js';

function testFiles(path) {
  if (statSync(path).isDirectory()) return readdirSync(path).flatMap((name) => testFiles(join(path, name)));
  return path.endsWith('.test.js') ? [path] : [];
}

const paths = process.argv.length > 2 ? process.argv.slice(2) : ['tests'];
const locate = (path) => [resolve(PACKAGE, path), resolve(path)].find(existsSync) ?? path;
const files = paths.map(locate).flatMap(testFiles);
if (files.length === 0) throw new Error(`there are no tests in ${paths.join(', ')}`);

// The tests must not reach a cluster of the user. Inside another test, NODE_TEST_CONTEXT would skip all files.
const inherited = Object.entries(process.env).filter(
  ([name]) => !/^(ORC_(?!BIN$)|JUNIT$|NODE_TEST_CONTEXT$)/.test(name),
);
const env = { ...Object.fromEntries(inherited), ORC_CONTEXT: 'none' };
// The tests change the working directory.
if (env.ORC_BIN?.includes('/')) env.ORC_BIN = resolve(env.ORC_BIN);
// The tests mostly wait, for elections and timers.
const flags = ['--test', '--test-concurrency=4', '--test-reporter=spec'];
if (process.env.JUNIT) {
  const destination = '--test-reporter-destination';
  flags.push(`${destination}=stdout`, '--test-reporter=junit', `${destination}=${process.env.JUNIT}`);
}
const options = { env, stdio: 'inherit', timeout: 1_800_000 };
process.exitCode = spawnSync(process.execPath, [...flags, ...files], options).status ?? 1;
