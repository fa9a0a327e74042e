// Keeps handlers that block the event loop from adding up. All workers of a program share that loop.

/** Quick handlers share a turn, so that their results share a frame. */
const TURN_MAX = 10;
/** The fake timers of a test must not keep handlers from starting. */
const { setImmediate } = globalThis;

/** @type {number | undefined} */
let turnBegan;

/**
 * Resolves in a turn of the event loop that other handlers have not used up.
 * @returns {Promise<void>}
 */
export function takeTurn() {
  return new Promise((resolve) => {
    defer(function ask() {
      if (turnBegan === undefined) {
        turnBegan = performance.now();
        defer(() => {
          turnBegan = undefined;
        });
      }
      if (performance.now() - turnBegan > TURN_MAX) defer(ask);
      else resolve();
    });
  });
}

/**
 * Resolves after all promise reactions that are due now.
 * @returns {Promise<void>}
 */
export function nextTurn() {
  return new Promise(defer);
}

/** @param {() => void} job */
export function defer(job) {
  if (typeof setImmediate === 'function') return void setImmediate(job);
  // A browser delays the timers of a hidden page by up to a minute.
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    job();
  };
  port2.postMessage(null);
}
