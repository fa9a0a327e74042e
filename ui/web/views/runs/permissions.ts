import { identity, isLimitedToRepos, may, type Scope } from '../../api/session';

type Run = { workflowVersion?: string | null; git?: { repo: string } | null };

/** A limited token covers a run only through its stored workflow or its repository, never through the name in a file. */
export function scopeOf(run: Run): Scope {
  return run.workflowVersion
    ? { workflow: run.workflowVersion.replace(/@\d+$/, '') }
    : { repo: run.git?.repo };
}

/** The scope of a workflow's name such as `acme/shop/.orc/ci.yaml`. */
export function scopeOfName(workflow: string): Scope {
  return { workflow, repo: /^(.+?)\/\.orc\//.exec(workflow)?.[1] };
}

/** Whether the caller sees the run only because it is public, and so gets no artifacts, events or approvals. */
export function isPublicReader(run: Run): boolean {
  return !identity.value || (isLimitedToRepos() && !may('read', { repo: run.git?.repo }));
}
