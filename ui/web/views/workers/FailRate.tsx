import { count, counted } from '../../format/text';
import type { Component } from '../components/component';

export function FailRate({ worker: { attemptsFailed, attemptsCompleted } }: { worker: Component }) {
  const total = attemptsFailed + attemptsCompleted;
  if (!total) return <span class="muted">–</span>;
  return (
    <span title={`${count(attemptsFailed)} failed, timed out or were lost since this node started`}>
      {Number(((100 * attemptsFailed) / total).toPrecision(3))}%{' '}
      <span class="muted">of {counted(total, 'attempt')}</span>
    </span>
  );
}
