import { bytes, count, counted, duration } from '../../format/text';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { Facts } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { openRemove, promote, whyNoPromotion, whyNoRemoval } from './actions';
import { isUp, isVoter, type Node } from './agreement';
import type { Survey } from './survey';

export function NodeCard({ node, seen }: { node: Node; seen: Survey }) {
  const { id } = node;
  return (
    <section class={`card ${node.role === 'leader' ? 'cluster-leader' : ''}`} aria-label={id}>
      <div class="card-header row">
        <h2>{id}</h2>
        <span class="grow">
          <Status status={node.role} />
        </span>
        {!isVoter(node) && (
          <Button
            id="promote"
            need="operate"
            label={`Promote ${id}`}
            unavailable={whyNoPromotion(node, seen)}
            onClick={() => promote(node)}
          >
            Promote
          </Button>
        )}
        <Button
          id="remove"
          need="operate"
          kind="danger"
          label={`Remove ${id}`}
          unavailable={whyNoRemoval(node, seen)}
          onClick={() => openRemove(node, seen)}
        >
          Remove
        </Button>
      </div>
      <div class="card-body stack">
        <Facts facts={factsOf(node)} />
        {!isUp(node) && <p class="muted">This node does not answer {seen.cluster.seenBy}.</p>}
      </div>
    </section>
  );
}

function factsOf(node: Node) {
  const shown = (number: number | null | undefined, format = count) => number != null && format(number);
  return {
    Membership: isVoter(node) ? 'Voter' : 'Learner',
    Term: shown(node.term),
    'Its leader': node.term != null && (node.leader ?? 'None'),
    'Last log entry': shown(node.lastLog),
    Committed: shown(node.committed),
    Applied: shown(node.applied),
    Lag: shown(node.lag, (lag) => counted(lag, 'entry', 'entries')),
    Snapshot: isUp(node) && (shown(node.snapshot) || 'None'),
    'State hash': node.stateHash && <CopyId id={node.stateHash} />,
    Disk: shown(node.diskFreeBytes, (free) => `${bytes(free)} free of ${bytes(node.diskTotalBytes ?? free)}`),
    'Round trip': shown(node.roundTripMs, (ms) => `${ms.toFixed(1)} ms`) || (isUp(node) && '–'),
    Uptime: shown(node.uptimeMs, duration),
    Version: node.version,
    'Client address': node.httpAddr && <CopyId id={node.httpAddr} />,
    'Peer address': node.peerAddr && <CopyId id={node.peerAddr} />,
  };
}
