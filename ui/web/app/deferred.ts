/** Keeps code out of the first load. It follows soon, because its node may be gone by the time it is needed. */
export function deferred<T>(load: () => Promise<T>): () => Promise<T> {
  setTimeout(() => load().catch(() => {}), 2000);
  return load;
}

export const loadDialogs = deferred(() => import('./dialogs'));
