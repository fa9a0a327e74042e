// Saves the work of agents as a CSV file.

import { allPages } from '../../api/answers';
import { api } from '../../api/client';
import type { Options } from '../../api/types';
import { counted } from '../../format/text';
import { download } from '../../kit/Copy';
import { toast } from '../../kit/Toasts';
import { csvLine } from '../runs/csv';
import type { Work } from './work';

const FIELDS =
  'repo file name title url pullRequests phase actor owner reason rounds costUsd isCostGuessed wasteUsd blockers parent runId activeAt';

export async function exportWork(filter: Options<'get', '/agent-work'>['query']): Promise<void> {
  const rows = await allPages((page) => api.get('/agent-work', { query: { ...filter, ...page } }));
  const fields = FIELDS.split(' ') as (keyof Work)[];
  const lineOf = (work: Work) => {
    const pullRequests = work.pullRequests.map(({ url }) => url).join(' ');
    const flat = { ...work, pullRequests, blockers: work.blockers.join(' ') };
    return csvLine(fields.map((field) => flat[field]));
  };
  download('agent-work.csv', [csvLine(fields), ...rows.map(lineOf)]);
  toast(`Exported ${counted(rows.length, 'row')}`);
}
