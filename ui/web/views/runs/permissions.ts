import type { Scope } from '../../api/session';

/** A limited token covers a run only through its stored workflow, never through the name in a file. */
export function scopeOf(run: { workflowVersion?: string | null }): Scope {
  return { workflow: run.workflowVersion?.replace(/@\d+$/, '') };
}
