import { useMemo } from 'preact/hooks';
import { prettyJson } from '../../api/json';
import { Diff } from '../diff/Diff';
import { unifiedDiff } from '../diff/unified-diff';

/** A side is absent if the key has no value there. */
type Side = { version: number; value?: unknown } | null | undefined;

export function ValueDiff({ label, before, after }: { label: string; before: Side; after: Side }) {
  const text = (side: Side) => (side ? prettyJson(side.value) : '');
  const diff = useMemo(
    () => unifiedDiff(text(before), text(after)),
    [label, before?.version, after?.version],
  );
  return <Diff label={label} diff={diff} />;
}
