// Reads the artifacts that workers write themselves: transcripts and patches.

import { call } from './client';

const TAR_HEADER_BYTES = 512;

/** Whether an artifact is the patch of an agent's change. */
export function isChange({ name }: { name: string }): boolean {
  return name === 'orc.change';
}

/** Returns the lines of an archive's only file. The padding of the archive follows the last line break. */
export async function readLines(id: string, signal: AbortSignal): Promise<string[]> {
  const archive = await call('get', '/artifacts/{id}/content', { path: { id }, signal });
  return String(archive).slice(TAR_HEADER_BYTES).split('\n').slice(0, -1);
}
