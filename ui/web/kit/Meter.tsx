import { count } from '../format/text';

/** A bar that is filled to a share from 0 to 1. The text beside it must give the amount. */
export function Meter({ share, tone = 'run' }: { share: number; tone?: string }) {
  return <span class={`meter tone-${tone}`} style={{ '--filled': `${100 * share}%` }} />;
}

/** `3 of 8` with a bar, for slots and queues. */
export function Usage({ used, total }: { used: number; total: number }) {
  return (
    <span class="number">
      <Meter share={total && used / total} />
      {count(used)} of {count(total)}
    </span>
  );
}
