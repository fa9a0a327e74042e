// The runs that failed in the last hour, however long ago they started.

import { useRef } from 'preact/hooks';
import { useQuery } from '../../api/query';
import { link } from '../../app/location';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { isInUse } from '../../kit/VirtualTable';
import { RunsTable } from '../runs/RunsTable';
import { WINDOWS } from './totals';

const FAILED = { status: 'failed,timed_out', sort: '-endedAt' } as const;
const SHOWN_MAX = 10;
const TITLE = 'Failures of the last hour';
const NONE = 'No run has failed in the last hour.';

export function Failures() {
  // The filter `since` goes by creation, so the recent ends are counted here, and the list is cut after them.
  const query = useQuery('/runs', { query: { ...FAILED, limit: SHOWN_MAX, fields: 'endedAt' } });
  const hourAgo = Date.now() - WINDOWS['1h'].ms;
  const recent = query.data?.items.filter(({ endedAt }) => Date.parse(endedAt ?? '') > hourAgo) ?? [];
  const box = useRef<HTMLDivElement>(null);
  const limit = useRef(0);
  if (!isInUse(box.current)) limit.current = recent.length;
  return (
    <Card title={TITLE} actions={<a href={link(['runs'], FAILED)}>All failures</a>} flush>
      <Loaded query={query}>
        {() =>
          limit.current === 0 ? (
            <p class="empty">{NONE}</p>
          ) : (
            <div ref={box}>
              <RunsTable label={TITLE} filter={FAILED} limit={limit.current} empty={NONE} />
            </div>
          )
        }
      </Loaded>
    </Card>
  );
}
