// The results of the newest commits of a repository's branches and pull requests.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link, param } from '../../app/location';
import { visible, words } from '../../format/text';
import { Card } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { fileName, Sha, shortRef } from './change';

const PAGE_SIZE = 10;
const LOOKS: Record<string, string> = { passed: 'completed', missing: 'failed' };

type View = Api<'VerdictView'>;

const COLUMNS: Column<View>[] = [
  { title: 'Name', class: 'wrap', cell: (verdict) => <Name verdict={verdict} /> },
  { title: 'Verdict', cell: (verdict) => <Verdict verdict={verdict} /> },
  { title: 'Commit', cell: ({ sha }) => <Sha sha={sha} /> },
  { title: 'Files', class: 'wrap wide-only', cell: (verdict) => <Files verdict={verdict} /> },
];

export function Verdicts({ repo }: { repo: string }) {
  const page = { limit: PAGE_SIZE, cursor: param('refs') || undefined };
  const query = useQuery('/repos/{repo}/verdicts', { path: { repo }, query: page });
  return (
    <Card title="Pull requests and branches" flush>
      <PagedTable
        label="Verdicts"
        query={query}
        cursorName="refs"
        columns={COLUMNS}
        rowKey={({ ref }) => ref}
        empty="The cluster has not seen a branch yet."
      />
    </Card>
  );
}

/** The title of a pull request may be a stranger's text. */
function Name({ verdict: { ref, title } }: { verdict: View }) {
  return (
    <>
      <bdi title={ref}>{shortRef(ref)}</bdi> {title && <bdi>{visible(title)}</bdi>}
    </>
  );
}

/** Links to a run that has caused the verdict. */
export function Verdict({ verdict }: { verdict?: View | null }) {
  if (!verdict?.files.length) {
    return (
      <span title={verdict?.reason ?? undefined}>
        <Status status="none" label="No verdict" />
      </span>
    );
  }
  const { status, files } = verdict;
  const cause = files.find((file) => (file.runId || file.url) && file.status === status);
  const label = status === 'none' ? 'Unknown' : words(status);
  return <Result status={status} label={label} runId={cause?.runId} url={cause?.url} />;
}

function Files({ verdict: { files, reason, testedSha } }: { verdict: View }) {
  return (
    <span class="row">
      {files.map(({ file, runId, status, url }) => (
        <Result key={file} status={status} label={`${fileName(file)} ${status}`} runId={runId} url={url} />
      ))}
      {files
        .flatMap(({ failedJobs = [] }) => failedJobs)
        .map(({ name, url }, index) => (
          <Result key={index} status="failed" label={name} url={url} />
        ))}
      {reason && <span class="muted">{reason}</span>}
      {testedSha && (
        <span class="muted">
          at <Sha sha={testedSha} />
        </span>
      )}
    </span>
  );
}

/** `url` is the page of a run of the host's own CI. */
function Result(props: { status: string; label: string; runId?: string | null; url?: string | null }) {
  const { status, label, runId, url } = props;
  const shown = <Status status={LOOKS[status] ?? status} label={label} />;
  if (url) {
    return (
      <a href={url} target="_blank" rel="noreferrer">
        {shown}
      </a>
    );
  }
  return runId ? <a href={link(['runs', runId])}>{shown}</a> : shown;
}
