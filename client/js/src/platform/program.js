// Finds the program `orc`.

import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const PLACE_IN_CHECKOUT = 'client/js/src/platform/program.js';

/** `ORC_BIN`, or the newest build of the checkout that contains this file, or the name to find on the `PATH`. */
export function findProgram() {
  return process.env.ORC_BIN || newestBuild() || 'orc';
}

function newestBuild() {
  // In a bundle, the URL is another one or is missing.
  const { url } = import.meta;
  if (!url?.endsWith(`/${PLACE_IN_CHECKOUT}`)) return undefined;
  const root = fileURLToPath(url.slice(0, -PLACE_IN_CHECKOUT.length));
  // A package from git has the same folders, but no crates.
  if (!existsSync(join(root, 'node/Cargo.toml'))) return undefined;
  return ['debug', 'release']
    .map((profile) => resolve(root, process.env.CARGO_TARGET_DIR || 'target', profile, 'orc'))
    .filter((path) => existsSync(path))
    .sort((one, other) => statSync(other).mtimeMs - statSync(one).mtimeMs)
    .at(0);
}
