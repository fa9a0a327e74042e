// What went into a run and what came out of it.

import { apiUrl } from '../../api/client';
import { isObject } from '../../api/json';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { bytes } from '../../format/text';
import { Json } from '../../kit/Code';
import { Card } from '../../kit/Layout';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { isPublicReader } from '../runs/permissions';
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
  const mayList = !isPublicReader(run);
  const artifacts = useQuery('/runs/{id}/artifacts', mayList && { path: { id: run.id }, query });
  const values = valuesOf(run);
  const hasArtifacts = mayList && (artifacts.data?.items.length !== 0 || query.cursor);
  return (
    <>
      {values.length > 0 && (
        <div class="columns">
          {values.map(([name, value]) => (
            <Card key={name} title={name}>
              <Json label={name} value={value} />
            </Card>
          ))}
        </div>
      )}
      {hasArtifacts && (
        <Card title="Artifacts" flush>
          <PagedTable
            label="Artifacts"
            query={artifacts}
            cursorName="artifacts"
            columns={COLUMNS}
            rowKey={({ id }) => id}
            empty="No further artifacts."
          />
        </Card>
      )}
      {values.length === 0 && !hasArtifacts && (
        <p class="empty">The run has no inputs, outputs or artifacts.</p>
      )}
    </>
  );
}

/** The values of a run that are not empty, with their names. */
export function valuesOf({ inputs, outputs, error, trigger, pipeline }: Report): [string, unknown][] {
  const values = {
    Inputs: inputs,
    Outputs: outputs,
    Error: error,
    Trigger: trigger,
    Variables: pipeline?.vars,
  };
  return Object.entries(values).filter(([, value]) =>
    isObject(value) ? Object.keys(value).length > 0 : value !== null && value !== undefined,
  );
}
