// The filters and the order of the list. They are parameters of the address, named as in `GET /runs`.

import { may } from '../../api/session';
import { linkHere, param } from '../../app/location';
import { SelectFilter, TextFilter } from '../../kit/Field';
import { TRIGGERS } from './columns';
import { ACTIVE, ENDED, type RunFilter } from './run-list';

const FILTERS = [
  'q',
  'status',
  'workflow',
  'label',
  'startedBy',
  'trigger',
  'since',
  'until',
  'origin',
  'repo',
  'branch',
];
const AGES = Object.entries({ '1h': 'hour', '24h': '24 hours', '7d': '7 days', '30d': '30 days' });
const ORDERS = Object.entries({
  createdAt: 'Oldest first',
  '-endedAt': 'Ended last',
  endedAt: 'Ended first',
});

export function filterInAddress(): RunFilter {
  return Object.fromEntries([...FILTERS, 'sort'].filter(param).map((name) => [name, param(name)]));
}

export function isFiltered(): boolean {
  return FILTERS.some(param);
}

export function Filters({ workflows }: { workflows: string[] }) {
  return (
    <div class="runs-filters row">
      <TextFilter name="q" label="Id, name, title or commit" />
      <SelectFilter
        name="status"
        label="Status"
        any="Any status"
        options={[[ACTIVE.join(), 'Active'], ...ACTIVE, ...ENDED]}
      />
      {may('read') || workflows.length > 0 ? (
        <SelectFilter
          name="workflow"
          label="Workflow"
          any="Any workflow"
          options={workflows.map((name) => [name, name])}
        />
      ) : (
        <TextFilter name="workflow" label="Workflow" />
      )}
      <TextFilter name="label" label="Label (name:value)" />
      <SelectFilter name="trigger" label="Trigger" any="Any trigger" options={Object.entries(TRIGGERS)} />
      <SelectFilter
        name="since"
        label="Newer than"
        any="Since any time"
        options={AGES.map(([age, text]) => [age, `Last ${text}`])}
      />
      <SelectFilter
        name="until"
        label="Older than"
        any="Until now"
        options={AGES.map(([age, text]) => [age, `Over ${text.replace(/^h/, '1 h')} old`])}
      />
      <SelectFilter name="sort" label="Order" any="Newest first" options={ORDERS} />
      {param('startedBy') && <span class="label">Started by {param('startedBy')}</span>}
      {param('origin') && <span class="label">Retries and reruns of {param('origin')}</span>}
      {param('repo') && <span class="label clip">{param('repo')}</span>}
      {(param('repo') || param('branch')) && <TextFilter name="branch" label="Branch" />}
      {isFiltered() && <a href={linkHere(Object.fromEntries(FILTERS.map((name) => [name, ''])))}>Reset</a>}
    </div>
  );
}
