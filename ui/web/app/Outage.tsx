// The notice above every view while its data cannot be refreshed.

import { leaderlessSince, offlineSince } from '../api/nodes';
import { useQuery } from '../api/query';
import { may } from '../api/session';
import { Notice } from '../kit/Notice';
import { Time } from '../kit/Time';
import { membersOf, quorumStatement, spareVoters } from '../views/cluster/agreement';
import { link, segments } from './location';

export function Outage() {
  if (offlineSince.value) {
    return (
      <Notice tone="warn">
        No node answers. The last answer came <Time at={offlineSince.value} />. This page continues by itself.
      </Notice>
    );
  }
  // The view of the cluster needs no leader, and has its own notice.
  return leaderlessSince.value && segments()[0] !== 'cluster' ? <NoLeader /> : null;
}

function NoLeader() {
  const cluster = useQuery('/cluster', may('read') && {}, { everyMs: 2000, live: false }).data;
  const nodes = cluster && membersOf(cluster);
  return (
    <Notice tone="fail">
      <strong>
        {nodes && spareVoters(nodes) < 0
          ? quorumStatement(nodes)
          : 'This page reaches no node with a leader.'}
      </strong>{' '}
      The data below may be outdated. This page continues by itself.{' '}
      {may('read') && <a href={link(['cluster'])}>Show the nodes</a>}
    </Notice>
  );
}
