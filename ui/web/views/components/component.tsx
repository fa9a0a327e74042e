// What the views of components and of workers share.

import type { Refresh } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { SelectFilter, TextFilter } from '../../kit/Field';
import { Labels } from '../../kit/Layout';
import { Time } from '../../kit/Time';

export type Component = Api<'ComponentReport'>;

/** Heartbeats cause no events. */
export const HEARTBEAT_REFRESH: Refresh = { everyMs: 5000 };

export function ComponentFilters({ label }: { label: string }) {
  const statuses = ['connected', 'draining', 'lost', 'disconnected'];
  return (
    <div class="row">
      <TextFilter name="q" label={label} />
      <SelectFilter name="status" label="Status" any="Any status" options={statuses} />
    </div>
  );
}

/** Whether a component passes the `ComponentFilters`. */
export function matchesFilters({ id, name, type, status, capabilities, labels }: Component): boolean {
  const texts = [id, name, type, ...capabilities, ...Object.entries(labels).map((label) => label.join(': '))];
  const hasText = texts.some((text) => text.toLowerCase().includes(param('q').toLowerCase()));
  return hasText && ['', status].includes(param('status'));
}

export function factsOf({ version, labels, node, connectedAt, lastHeartbeatAt }: Component) {
  return {
    Version: version,
    Labels: Object.keys(labels).length > 0 && <Labels labels={labels} />,
    Connected: node && (
      <>
        to {node}, <Time at={connectedAt} />
      </>
    ),
    Heartbeat: lastHeartbeatAt && <Time at={lastHeartbeatAt} />,
  };
}
