// Saves runs as a CSV file.

import { count, counted } from '../../format/text';
import { download } from '../../kit/Copy';
import { toast } from '../../kit/Toasts';
import { csvLine } from './csv';
import { loadRuns, type Run, type RunFilter } from './run-list';

const RUNS_MAX = 100_000;
const FIELDS =
  'id workflow title status startedBy stepsDone stepsTotal createdAt startedAt endedAt durationMs labels costUsd isCostGuessed';

export async function exportMatching(filter: RunFilter): Promise<void> {
  const runs: Run[] = [];
  let cursor: string | undefined;
  do {
    const page = await loadRuns(filter, 500, cursor);
    runs.push(...page.rows);
    cursor = page.next;
  } while (cursor && runs.length < RUNS_MAX);
  exportRuns(runs);
  if (cursor)
    throw new Error(`the file has only the first ${count(runs.length)} runs. Export the rest with a filter`);
}

export function exportRuns(runs: Run[]): void {
  const fields = FIELDS.split(' ') as (keyof Run)[];
  download('runs.csv', [csvLine(fields), ...runs.map((run) => csvLine(fields.map((field) => run[field])))]);
  toast(`Exported ${counted(runs.length, 'run')}`);
}
