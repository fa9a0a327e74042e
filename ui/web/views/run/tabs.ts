// The tabs of a run that have something to show.

import { useRef } from 'preact/hooks';
import { isChange } from '../../api/artifacts';
import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import { param } from '../../app/location';
import { isNarrow } from '../../kit/media';
import { isPublicReader } from '../runs/permissions';
import { attemptOf } from '../transcript/entries';
import { valuesOf } from './DataTab';
import type { Report } from './steps';

const ACTIVE_EVERY_MS = 3000;
/** The last lines and files of a run may arrive after its end. */
const ENDED_EVERY_MS = 15_000;
const ARTIFACTS_MAX = 500;

/** A tab that the address names is shown even if it is empty, so that a link to it keeps working. */
export function useTabs(run: Report): Record<string, string> {
  const path = { id: run.id };
  const first = { limit: 1 };
  const hasLog = useFinds(run, async (signal) => {
    const { items, missing } = await api.get('/runs/{id}/logs', { path, query: { tail: 1 }, signal });
    return items.length > 0 || Boolean(missing?.length);
  });
  const hasAny = (route: '/runs/{id}/events' | '/runs/{id}/children' | '/runs/{id}/artifacts') => {
    return async (signal: AbortSignal) =>
      (await api.get(route, { path, query: first, signal })).items.length > 0;
  };
  const unlessPublic = isPublicReader(run) ? undefined : run;
  const hasEvents = useFinds(unlessPublic, hasAny('/runs/{id}/events'));
  const hasChildren = useFinds(run, hasAny('/runs/{id}/children'));
  const hasArtifacts = useFinds(unlessPublic, hasAny('/runs/{id}/artifacts'));
  const { hasTranscript, hasChange } = useAgentFiles(hasArtifacts ? run : undefined);
  const tabs: [string, string, boolean][] = [
    ['steps', 'Steps', true],
    ['graph', 'Graph and time line', true],
    ['logs', 'Logs', hasLog],
    ['transcript', 'Transcript', hasTranscript],
    ['change', 'Change', hasChange],
    ['events', 'Events', hasEvents],
    ['data', 'Input and output', hasArtifacts || valuesOf(run).length > 0],
    ['definition', 'Definition', true],
    ['children', 'Children', hasChildren],
  ];
  const shown = tabs.filter(([id, , hasContent]) =>
    id === 'graph' ? !isNarrow.value : hasContent || id === param('tab'),
  );
  return Object.fromEntries(shown.map(([id, label]) => [id, label]));
}

/** One list answers both questions. Of a longer list, only the tabs read the rest. */
function useAgentFiles(run: Report | undefined) {
  const found = useRef({ hasTranscript: false, hasChange: false });
  const hasBoth = useFinds(run, async (signal) => {
    const options = { path: { id: run?.id ?? '' }, query: { limit: ARTIFACTS_MAX }, signal };
    const { items, nextCursor } = await api.get('/runs/{id}/artifacts', options);
    found.current.hasTranscript ||= items.some(({ name }) => attemptOf(name));
    found.current.hasChange ||= items.some(isChange);
    return Boolean(nextCursor) || (found.current.hasTranscript && found.current.hasChange);
  });
  return hasBoth ? { hasTranscript: true, hasChange: true } : found.current;
}

/** Asks until the answer is yes. An error counts as yes, so that the tab can report it. */
function useFinds(run: Report | undefined, find: (signal: AbortSignal) => Promise<boolean>): boolean {
  const isFound = useRef(false);
  const everyMs = run?.endedAt ? ENDED_EVERY_MS : ACTIVE_EVERY_MS;
  const { data, error } = useLoad(run !== undefined && !isFound.current && [run.id], find, {
    everyMs,
    live: false,
  });
  isFound.current ||= data === true;
  return isFound.current || error !== undefined;
}
