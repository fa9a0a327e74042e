// What went into a run and what came out of it.

import { apiUrl } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { bytes } from '../../format/text';
import { Json } from '../../kit/Code';
import { Card } from '../../kit/Layout';
import { Prose } from '../../kit/Notice';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import type { Report } from './steps';

const COLUMNS: Column<Api<'Artifact'>>[] = [
  {
    title: 'Name',
    cell: ({ id, name }) => (
      <a href={apiUrl('/artifacts/{id}/content', { path: { id } })} download>
        {name}
      </a>
    ),
  },
  { title: 'Step', cell: ({ step }) => step },
  { title: 'Size', class: 'number', cell: (artifact) => bytes(artifact.bytes) },
  { title: 'Stored', class: 'wide-only', cell: ({ createdAt }) => <Time at={createdAt} /> },
];

export function DataTab({ run }: { run: Report }) {
  const query = { cursor: param('artifacts') };
  const artifacts = useQuery('/runs/{id}/artifacts', { path: { id: run.id }, query });
  const optional = Object.entries({ Error: run.error, Trigger: run.trigger, Variables: run.pipeline?.vars });
  return (
    <>
      <div class="columns">
        <Card title="Inputs">
          <Json label="Inputs" value={run.inputs} />
        </Card>
        <Card title="Outputs">
          {run.outputs === null ? (
            <p class="muted">{run.endedAt ? 'The run has no outputs.' : 'They appear when the run ends.'}</p>
          ) : (
            <Json label="Outputs" value={run.outputs} />
          )}
        </Card>
        {optional.map(([name, value]) =>
          value ? (
            <Card key={name} title={name}>
              <Json label={name} value={value} />
            </Card>
          ) : null,
        )}
      </div>
      <Card title="Artifacts" flush>
        <PagedTable
          label="Artifacts"
          query={artifacts}
          cursorName="artifacts"
          columns={COLUMNS}
          rowKey={({ id }) => id}
          empty={<Prose text="No artifacts. A step keeps files with its field `artifacts`." />}
        />
      </Card>
    </>
  );
}
