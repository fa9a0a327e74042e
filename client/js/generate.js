// Writes `types/` and `dist/` from `src/`, into the given folder or this one.

import { execFileSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildSync } from 'esbuild';

const [types, dist] = ['types', 'dist'].map((name) => join(process.argv[2] ?? '.', name));
for (const folder of [types, dist]) rmSync(folder, { recursive: true, force: true });

execFileSync('tsc', ['--outDir', types], { stdio: 'inherit' });
// TypeScript lets an ES module import CommonJS, but not the reverse. So one set of declarations serves both.
writeFileSync(join(types, 'package.json'), '{ "type": "commonjs" }\n');
writeFileSync(join(types, 'index.d.mts'), "export * from './orchestrator/index.js';\n");

buildSync({
  entryPoints: ['src/orchestrator/index.js'],
  outfile: join(dist, 'index.cjs'),
  banner: { js: '// Generated from ../src. Do not edit: run `npm run fix`.' },
  bundle: true,
  platform: 'node',
  target: 'node26',
  keepNames: true,
  logOverride: { 'empty-import-meta': 'silent' },
});
