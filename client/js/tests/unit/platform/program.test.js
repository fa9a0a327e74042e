import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { describe, it } from 'node:test';
import { freshCheckout } from '../../support/checkout.js';

const PRINT = `'${process.execPath}' -e "import('./src/platform/program.js').then((m) => console.log(m.findProgram()))"`;

describe('the program `orc`', () => {
  it('is ORC_BIN, or the newest build of the checkout, or is on the PATH', async (t) => {
    const { root, shell } = freshCheckout(t);
    for (const [change, expected] of [
      ['mkdir -p target/release other/debug;', 'orc'],
      ['touch -t 202001010000 target/debug/orc other/debug/orc;', './target/debug/orc'],
      ['touch -t 202101010000 target/release/orc;', './target/release/orc'],
      ['touch target/debug/orc;', './target/debug/orc'],
      ['CARGO_TARGET_DIR="$PWD/other"', './other/debug/orc'],
      ['cd client/js; CARGO_TARGET_DIR=other', './other/debug/orc'],
      ['ORC_BIN=/given/orc', '/given/orc'],
      ['rm node/Cargo.toml;', 'orc'],
    ]) {
      const { stdout } = await shell(`${change} ${PRINT}`);
      assert.equal(stdout.trim().replace(realpathSync(root), '.'), expected, change);
    }
  });
});
