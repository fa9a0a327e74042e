// The value that an approval is bound to. A change of an agent appears with its whole diff.

import { readLines } from '../../api/artifacts';
import { api } from '../../api/client';
import { isObject, objectOf } from '../../api/json';
import { link } from '../../app/location';
import { counted, dollars, visible } from '../../format/text';
import { Json } from '../../kit/Code';
import { Facts } from '../../kit/Layout';
import { Notice } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { LineCounts, PatchView } from '../diff/PatchView';
import { filesOf, type PatchedFile } from '../diff/patch';
import { HostLink } from '../repositories/change';
import { useAncestry } from '../run/ancestry';
import { Readiness } from './Readiness';

interface LoadedSubject {
  id: string;
  runId: string;
  digest?: string;
  subject: unknown;
  /** Absent unless the subject is a change. */
  files?: PatchedFile[];
}

/** The subject and its digest come from one answer, so a decision carries the digest of the shown value. */
export async function loadSubject(id: string, signal: AbortSignal): Promise<LoadedSubject> {
  const { runId, request, digest } = await api.get('/approvals/{id}', { path: { id }, signal });
  const { subject } = objectOf(request);
  const { tree, patch } = objectOf(subject);
  const patchId = tree && objectOf(patch).id;
  const files = patchId ? filesOf(await readLines(String(patchId), signal)) : undefined;
  return { id, runId, digest, subject, files };
}

export function Subject({ id, runId, digest, subject, files }: LoadedSubject) {
  const top = useAncestry(runId)?.top;
  const { pullRequest, check, base, commit, ignored } = objectOf(files && subject);
  const facts = {
    'Pull request': isObject(pullRequest) && (
      <HostLink url={String(pullRequest.url)}>#{String(pullRequest.number)}</HostLink>
    ),
    Change: files && (
      <>
        {counted(files.length, 'file')} <LineCounts files={files} />
      </>
    ),
    Check: files && (isObject(check) ? <Check check={check} /> : 'None'),
    'Cost of the run': top?.costUsd !== undefined && dollars(top.costUsd, top.isCostGuessed),
    Agent: files && top && <a href={link(['runs', top.id], { tab: 'transcript' })}>Transcript</a>,
    Base: shortHash(base),
    Commit: shortHash(commit),
    Digest: shortHash(digest),
  };
  return (
    <div class="stack" data-testid="subject">
      <Facts inline facts={facts} />
      {isObject(pullRequest) && <Readiness id={id} />}
      {Array.isArray(ignored) && ignored.length > 0 && (
        <Notice tone="warn">
          The agent also made files that git ignores. They are not in the change, but a check may have used
          them: <code>{visible(ignored.join(', '))}</code>
        </Notice>
      )}
      {files ? <PatchView files={files} /> : <Json label="the subject" value={subject} />}
    </div>
  );
}

function Check({ check: { command, passed, runs, unverified } }: { check: Record<string, unknown> }) {
  const failure = unverified ? 'Not verified' : 'Failed';
  const label = `${passed === true ? 'Passed' : failure}${Number(runs) > 1 ? ` on try ${runs}` : ''}`;
  return (
    <>
      <Status status={passed === true ? 'ok' : 'failed'} label={label} /> <code>{String(command)}</code>
    </>
  );
}

function shortHash(hash: unknown) {
  return typeof hash === 'string' && <code title={hash}>{hash.slice(0, 12)}</code>;
}
