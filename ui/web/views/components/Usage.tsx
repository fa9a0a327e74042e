import { count } from '../../format/text';
import './components.css';

/** `3 of 8` with a bar, for slots and queues. */
export function Usage({ used, total }: { used: number; total: number }) {
  return (
    <span class="number">
      <span class="components-usage" style={{ '--used': `${total && (100 * used) / total}%` }} />
      {count(used)} of {count(total)}
    </span>
  );
}
