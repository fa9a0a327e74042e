import { defineConfig } from 'vitest/config';

// These tests measure time, so they need a release build and a quiet machine.
export default defineConfig({
  test: {
    include: ['tests/scale/*.test.ts'],
    fileParallelism: false,
    disableConsoleIntercept: true,
    testTimeout: 600_000,
    hookTimeout: 3_600_000,
  },
});
