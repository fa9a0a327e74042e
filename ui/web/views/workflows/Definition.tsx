// One version of a workflow as YAML.

import { call } from '../../api/client';
import { type Query, useLoad } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { Button } from '../../kit/Button';
import { Code } from '../../kit/Code';
import { download } from '../../kit/Copy';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';

export function Definition({ name, latest }: { name: string; latest: number }) {
  const version = Number(param('version')) || latest;
  const query = useYaml(name, version);
  const yaml = query.data;
  const actions = (
    <>
      {version !== latest && <a href={linkHere({ version: '' })}>Latest version</a>}
      {yaml && (
        <Button id="download-definition" onClick={() => download(`${name}.yaml`, [yaml])}>
          Download
        </Button>
      )}
    </>
  );
  return (
    <div class="workflow-definition">
      <Card title={`Version ${version}`} actions={actions}>
        <Loaded query={query}>{(text) => <Code label="the definition" text={text} />}</Loaded>
      </Card>
    </div>
  );
}

export function useYaml(name: string, version: number): Query<string> {
  const request = { path: { name, version }, query: { format: 'yaml' } };
  const load = async (signal: AbortSignal) =>
    String(await call('get', '/workflows/{name}/versions/{version}', { ...request, signal }));
  return useLoad([name, version], load, { live: false });
}
