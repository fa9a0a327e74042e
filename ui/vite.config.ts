import { defineConfig } from 'vitest/config';

export default defineConfig(({ command }) => ({
  // Built files are named relative to <base>, which a node sets. The development server has no such step.
  base: command === 'build' ? './' : '/ui/',
  server: { proxy: { '/api': `http://${process.env.ORC_ADDR ?? '127.0.0.1:7420'}` } },
  build: {
    assetsInlineLimit: 0,
    cssCodeSplit: false,
    // The first browsers with `light-dark()`.
    cssTarget: ['chrome123', 'firefox120', 'safari17.5'],
    license: { fileName: 'licenses.txt' },
    modulePreload: false,
    // Names without hashes keep the history of `dist` readable. Nodes send an ETag instead.
    rolldownOptions: {
      output: {
        // One file compresses better than several.
        codeSplitting: { groups: [{ name: 'app', tags: ['$initial'] }] },
        entryFileNames: 'app.js',
        chunkFileNames: '[name].js',
        assetFileNames: '[name][extname]',
      },
    },
  },
  test: {
    include: ['web/**/*.test.ts', 'tests/*.test.ts'],
    // Each file starts a cluster and a browser.
    fileParallelism: false,
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 60_000 } },
  },
}));
