import { offlineSince } from '../../api/nodes';
import { useLoad } from '../../api/query';
import { loadDialogs } from '../../app/deferred';
import { counted, duration } from '../../format/text';
import { Button } from '../../kit/Button';
import { Json } from '../../kit/Code';
import { CopyId } from '../../kit/Copy';
import { openDialog } from '../../kit/Dialog';
import { Card, currentTab, Facts, PageHeader, Tabs } from '../../kit/Layout';
import { Loaded, Notice, Prose } from '../../kit/Notice';
import { now } from '../../kit/Time';
import { openTransfer, takeSnapshot, whyNoTransfer } from './actions';
import { disagreements, isVoter, quorumStatement, spareVoters } from './agreement';
import { conditionOf, failedChecks, Health } from './Health';
import { failing, Integrations } from './Integrations';
import { NodeCard } from './NodeCard';
import { Replication } from './Replication';
import { type Survey, survey } from './survey';
import { Terms, termsUntil } from './Terms';
import './cluster.css';

const TABS = { nodes: 'Nodes', health: 'Health checks', integrations: 'Integrations', json: 'JSON' };

export function Cluster() {
  // Elections and replication cause no events, so this view polls and opens no stream.
  const query = useLoad([], survey, { everyMs: 2000, live: false });
  const seen = query.data;
  const terms = termsUntil(seen);
  const tab = currentTab(TABS);
  const isCurrent = !offlineSince.value && query.error === undefined;
  return (
    <>
      <PageHeader
        title="Cluster"
        status={seen && (isCurrent ? conditionOf(seen) : 'unknown')}
        outdatedAt={!isCurrent && seen?.at}
        details={seen && <SeenBy seen={seen} />}
      >
        {seen && <Actions seen={seen} />}
      </PageHeader>
      <Loaded query={query}>
        {(seen) => (
          <>
            {isCurrent && <Summary seen={seen} />}
            <Tabs tabs={TABS} label="Cluster" />
            {tab === 'nodes' && (
              <>
                <div class="columns cluster-nodes">
                  {seen.nodes.map((node) => (
                    <NodeCard key={node.id} node={node} seen={seen} />
                  ))}
                </div>
                <div class="columns">
                  <Replication nodes={seen.nodes} leader={seen.cluster.leader} />
                  <Terms terms={terms} />
                </div>
              </>
            )}
            {tab === 'health' && <Health health={seen.health} node={seen.cluster.seenBy} />}
            {tab === 'integrations' && <Integrations integrations={seen.integrations} />}
            {tab === 'json' && (
              <Card title="As printed by orc cluster status -o json">
                <Json label="the status of the cluster" value={seen.cluster} />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function SeenBy({ seen }: { seen: Survey }) {
  const age = duration(Math.max(now.value - seen.at, 1000)).replace(/\.\d s/, ' s');
  return (
    <span class="muted">
      as seen by {seen.cluster.seenBy}, {age} ago
    </span>
  );
}

function Actions({ seen }: { seen: Survey }) {
  return (
    <>
      <Button id="take-snapshot" need="operate" onClick={takeSnapshot}>
        Take a Raft snapshot
      </Button>
      <Button
        id="add-node"
        need="operate"
        onClick={() => loadDialogs().then(({ AddNode }) => openDialog(<AddNode nodes={seen.nodes} />))}
      >
        Add a node
      </Button>
      <Button
        id="transfer"
        need="operate"
        unavailable={whyNoTransfer(seen)}
        onClick={() => openTransfer(seen)}
      >
        Transfer leadership
      </Button>
    </>
  );
}

function Summary({ seen }: { seen: Survey }) {
  const { cluster, nodes } = seen;
  const spare = spareVoters(nodes);
  const warnings = warningsOf(seen);
  const learners = nodes.filter((node) => !isVoter(node)).length;
  const upgrade =
    cluster.rulesKnown > cluster.rules ? ` (${cluster.seenBy} supports ${cluster.rulesKnown})` : '';
  return (
    <>
      <Notice tone={spare < 0 ? 'fail' : spare === 0 ? 'warn' : 'ok'}>{quorumStatement(nodes)}</Notice>
      {warnings.length > 0 && (
        <Notice tone="warn">
          {warnings.map((text) => (
            <p key={text}>
              <Prose text={text} />
            </p>
          ))}
        </Notice>
      )}
      <Facts
        inline
        facts={{
          Leader: cluster.leader ?? 'None',
          Term: cluster.term,
          Members: `${counted(nodes.length - learners, 'voter')}, ${counted(learners, 'learner')}`,
          Rules: `Version ${cluster.rules}${upgrade}`,
          Id: <CopyId id={cluster.clusterId} />,
        }}
      />
    </>
  );
}

function warningsOf({ cluster, nodes, cutOff, health, integrations }: Survey): string[] {
  const { seenBy, leader } = cluster;
  return [
    ...(leader ? [] : [`${seenBy} has no leader. Nothing can be written until one is elected.`]),
    ...cutOff.map(
      ({ id }) => `${id} answers this browser, but not ${seenBy}. Check the network between them.`,
    ),
    ...disagreements([...nodes, ...cutOff]),
    ...failing(integrations).map(({ name }) => `The integration \`${name}\` fails.`),
    ...failedChecks(health).map(
      ({ name, message }) => `The check \`${name}\` fails on ${seenBy}: ${message}`,
    ),
  ];
}
