// The workflow files of repositories, as choices for the filter of runs.

import { api } from '../../api/client';

/** Each repository may cost requests to its host. */
const REPOSITORIES_MAX = 20;

/** The `workflow` of each file on the default branches. A host that fails only shortens the list. */
export async function loadFileNames(only: string, signal: AbortSignal): Promise<string[]> {
  const repos = only
    ? [{ name: only }]
    : (await api.get('/repos', { query: { limit: REPOSITORIES_MAX }, signal })).items;
  const names: string[] = [];
  // One request at a time, because a slow host must not occupy all connections of the browser.
  for (const { name } of repos) {
    const page = await api
      .get('/repos/{repo}/files', { path: { repo: name }, signal })
      .catch(() => undefined);
    names.push(...(page?.items ?? []).map(({ workflow }) => workflow));
  }
  return names;
}
