// The figures of the agents: in total, over time, and by repository, file, model and day.

import type { Api } from '../../api/types';
import { count, counted, visible, words } from '../../format/text';
import { Card, currentTab, Tabs } from '../../kit/Layout';
import { type Column, Table } from '../../kit/Table';
import { Chart } from '../overview/Chart';
import { Cost, money, percent } from './amounts';

type Figures = Api<'AgentFigures'>;
type Group = Api<'AgentTotals'>;

const DAY_MS = 86_400_000;
const GROUPS = { byRepo: 'Repository', byFile: 'File', byModel: 'Model', byDay: 'Day' };

const COLUMNS: Column<Group>[] = [
  {
    title: 'Merge rate',
    class: 'number',
    cell: (of) => (of.ended ? `${percent(of.mergeRate)} of ${count(of.ended)}` : '–'),
  },
  { title: 'Cost per merge', class: 'number', cell: (of) => money(of.costPerMergeUsd, of.isCostGuessed) },
  { title: 'Merges', class: 'number', cell: (of) => count(of.merges) },
  { title: 'At first review', class: 'number', cell: (of) => count(of.mergesAtFirstReview) },
  { title: 'Rounds', class: 'number', cell: (of) => <span title={causesOf(of)}>{count(of.rounds)}</span> },
  { title: 'Cost', class: 'number', cell: (of) => <Cost {...of} /> },
  { title: 'Waste', class: 'number', cell: (of) => money(of.wasteUsd) },
];

export function KeyFigures({ total }: { total: Group }) {
  const { ended, landed, merges, mergesAtFirstReview, costUsd, wasteUsd, isCostGuessed } = total;
  const figures = [
    ['Merge rate', percent(total.mergeRate), `${count(landed)} landed of ${count(ended)} ended`],
    ['Cost per merge', money(total.costPerMergeUsd, isCostGuessed), counted(merges, 'merge')],
    [
      'Merged at first review',
      percent(merges ? mergesAtFirstReview / merges : undefined),
      `${count(mergesAtFirstReview)} of ${counted(merges, 'merge')}`,
    ],
    ['Cost', money(costUsd, isCostGuessed), isCostGuessed ? 'Includes a guess' : 'With failures and plans'],
    ['Waste', money(wasteUsd), costUsd > 0 && `${percent(wasteUsd / costUsd)} of the cost`],
    ['Rounds', count(total.rounds), causesOf(total)],
  ] as const;
  return (
    <div class="overview-figures" data-testid="figures">
      {figures.map(([name, value, note]) => (
        <div key={name} class="card overview-figure">
          <span class="muted">{name}</span> <strong>{value}</strong> <span class="hint">{note}</span>
        </div>
      ))}
    </div>
  );
}

export function Trends({ figures: { total, byDay } }: { figures: Figures }) {
  const shared = { buckets: bucketsOf(byDay), bucketMs: DAY_MS, formatTime: dayOf };
  const ofCents = (cents: number) => money(cents / 100);
  return (
    <Card title="By day, in UTC">
      <div class="columns overview-charts agents-charts">
        <Chart
          {...shared}
          title="Merge rate"
          summary={`${count(total.landed)} of ${count(total.ended)} ended issues have landed`}
          lines={[{ field: 'rate', label: 'Landed', colour: '--ok', dash: [] }]}
          format={(value) => percent(value / 100)}
        />
        <Chart
          {...shared}
          title="Cost per merged change"
          summary={`${money(total.costUsd)} for ${counted(total.merges, 'merge')}`}
          lines={[{ field: 'perMerge', label: 'Per merge', colour: '--accent', dash: [] }]}
          format={ofCents}
        />
        <Chart
          {...shared}
          title="Waste"
          summary={`${money(total.wasteUsd)} for unmerged work and rounds without a change`}
          lines={[
            { field: 'cost', label: 'Cost', colour: '--idle', dash: [2, 3] },
            { field: 'waste', label: 'Waste', colour: '--fail', dash: [] },
          ]}
          format={ofCents}
        />
      </div>
    </Card>
  );
}

export function Totals({ figures }: { figures: Figures }) {
  const group = currentTab(GROUPS, 'totals');
  const name: Column<Group> = { title: GROUPS[group], cell: (of) => visible(of.name) || 'Unknown' };
  return (
    <Card title="Totals" actions={<Tabs label="Totals by" name="totals" tabs={GROUPS} />} flush>
      <Table
        label="Totals"
        columns={[name, ...COLUMNS]}
        rows={group === 'byDay' ? figures.byDay.toReversed() : figures[group]}
        rowKey={(of) => of.name}
      />
    </Card>
  );
}

/** `Red test 4 · Review 2`. */
function causesOf({ roundsByCause }: Group): string {
  return Object.entries(roundsByCause)
    .map(([cause, number]) => `${words(cause)} ${count(number)}`.replaceAll(' ', '\u00a0'))
    .join(' · ');
}

/** One bucket for each day from the first with work until today, in percent and cents. */
function bucketsOf(days: Group[]) {
  const byTime = new Map(days.map((day) => [Date.parse(day.name), day]));
  const [first, last] = [Math.min(...byTime.keys()), Math.max(Date.now(), ...byTime.keys())];
  const hundredths = (value: number | undefined) => (value === undefined ? null : 100 * value);
  return Array.from({ length: Math.floor((last - first) / DAY_MS) + 1 }, (_, index) => {
    const at = first + index * DAY_MS;
    const day = byTime.get(at);
    return {
      at: new Date(at).toISOString(),
      rate: hundredths(day?.mergeRate),
      perMerge: hundredths(day?.costPerMergeUsd),
      cost: hundredths(day?.costUsd ?? 0),
      waste: hundredths(day?.wasteUsd ?? 0),
    };
  });
}

function dayOf(at: string | number): string {
  return new Date(at).toLocaleDateString('en-US', { month: 'short', day: 'numeric', timeZone: 'UTC' });
}
