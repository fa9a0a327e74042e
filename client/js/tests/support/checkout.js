import { cpSync, mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { ROOT, run, temporaryFolder } from './waiting.js';

/** The parts of a fresh clone that JavaScript needs. `shell` runs a command in its root, as a new user would. */
export function freshCheckout(t) {
  const root = temporaryFolder(t);
  const filter = (path) => basename(path) !== 'node_modules';
  for (const path of ['client/js', 'node/Cargo.toml', 'package.json', 'src'])
    cpSync(join(ROOT, path), join(root, path), { recursive: true, verbatimSymlinks: true, filter });
  mkdirSync(join(root, 'target/debug'), { recursive: true });
  const { ORC_BIN, CARGO_TARGET_DIR, ...env } = process.env;
  const shell = (command) => run('sh', ['-c', command], { cwd: root, env });
  return { root, shell };
}
