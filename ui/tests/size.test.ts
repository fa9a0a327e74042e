import { readdirSync, readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';

const DIST = process.env.ORC_UI_DIR ?? `${import.meta.dirname}/../dist`;

test.each([
  // The overview and the page of a run show the work of agents, so that code cannot load later.
  ['JavaScript of the first load', firstLoad('app.js'), 92],
  ['all JavaScript', filesEndingWith('.js'), 150],
  ['styles', filesEndingWith('.css'), 12],
])('%s fits its budget', (what, files, kilobytesMax) => {
  const kilobytes = files.reduce((sum, name) => sum + gzipSync(read(name)).length, 0) / 1000;
  console.log(`${what}: ${kilobytes.toFixed(1)} kB with gzip, of ${kilobytesMax} kB`);
  expect(kilobytes).toBeGreaterThan(0);
  expect(kilobytes).toBeLessThanOrEqual(kilobytesMax);
});

/** A script and the scripts that it imports statically. */
function firstLoad(name: string): string[] {
  const imports = read(name).matchAll(/(?:from|import)\s*["']\.\/([\w.-]+)["']/g);
  return [...new Set([name, ...[...imports].flatMap(([, imported]) => firstLoad(imported))])];
}

function filesEndingWith(ending: string): string[] {
  return readdirSync(DIST).filter((name) => name.endsWith(ending));
}

function read(name: string): string {
  return readFileSync(`${DIST}/${name}`, 'utf8');
}
