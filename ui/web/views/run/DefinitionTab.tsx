import { useQuery } from '../../api/query';
import { Code } from '../../kit/Code';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import type { Report } from './steps';

export function DefinitionTab({ run }: { run: Report }) {
  const options = { path: { id: run.id }, query: { format: 'yaml' } } as const;
  const yaml = useQuery('/runs/{id}/definition', options, { everyMs: Infinity });
  return (
    <Card title={run.workflowVersion ?? 'The file that started this run'}>
      <div class="run-whole-tab">
        <Loaded query={yaml}>{(text) => <Code label="Definition" text={String(text)} />}</Loaded>
      </div>
    </Card>
  );
}
