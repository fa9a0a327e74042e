// The workflow files of repositories, as choices for the filter of runs.

import { api } from '../../api/client';

/** Each repository may cost requests to its host. */
const REPOSITORIES_MAX = 20;

/** The `workflow` of each file on the default branches. `isComplete` is false if a repository is left out. */
export async function loadFileNames(only: string, signal: AbortSignal) {
  const repos = only
    ? { items: [{ name: only }], nextCursor: undefined }
    : await api.get('/repos', { query: { limit: REPOSITORIES_MAX }, signal });
  const names: string[] = [];
  if (repos.nextCursor) return { names, isComplete: false };
  // One request at a time, because a slow host must not occupy all connections of the browser.
  for (const { name } of repos.items) {
    const page = await api
      .get('/repos/{repo}/files', { path: { repo: name }, signal })
      .catch(() => undefined);
    if (!page) return { names, isComplete: false };
    names.push(...page.items.map(({ workflow }) => workflow));
  }
  return { names, isComplete: true };
}
