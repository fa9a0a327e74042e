// The parts of a piece of work that the page of the agents, the overview and the page of a run share.

import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { visible } from '../../format/text';
import { Prose } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { HostLink } from '../repositories/change';
import { RunLink } from '../run/RunLink';
import './agents.css';

export type Work = Api<'AgentWork'>;

type Props = { work: Work };

const ACTORS: Record<string, string> = {
  reviewer: 'a reviewer',
  writer: 'a writer',
  approver: 'an approver',
};

export function keyOf({ repo, file, kind, name }: Work): string {
  return [repo, kind, name, file].join(' ');
}

/** The title may be a stranger's text. */
export function Issue({ work }: Props) {
  return (
    <HostLink url={work.url}>
      {work.name} <bdi>{visible(work.title)}</bdi>
    </HostLink>
  );
}

export function PullRequests({ work }: Props) {
  return (
    <span class="agents-pulls">
      {work.pullRequests.map(({ number, url, state }) => (
        <HostLink key={number} url={url}>{`#${number} ${state}`}</HostLink>
      ))}
    </span>
  );
}

/** Says who has to act, and why. */
export function Reason({ work: { actor, owner, reason } }: Props) {
  const who = actor === 'writer' && owner ? `${visible(owner)} or another writer` : ACTORS[actor ?? ''];
  return (
    <span class={actor ? undefined : 'muted'}>
      {actor && <strong>Needs {who ?? 'a person'}. </strong>}
      <Prose text={visible(reason)} />
    </span>
  );
}

/** A link to the plan that the work has or belongs to. */
export function PlanLink({ work: { repo, number, parent, tasks } }: Props) {
  const plan = tasks.length > 0 ? number : parent;
  return plan === undefined ? null : <a href={link(['agents'], { repo, plan })}>Plan</a>;
}

/** A piece of work in a few lines. `note` adds facts to the last one. */
export function WorkEntry({ work, note }: Props & { note?: string }) {
  return (
    <div class="agents-entry" data-testid="work" data-row>
      <p class="agents-title">
        <Status status={work.phase} /> <Issue work={work} />
      </p>
      <p>
        <Reason work={work} />
      </p>
      <p class="hint row">
        {[work.repo, note].filter(Boolean).join(' · ')}
        {work.pullRequests.length > 0 && <PullRequests work={work} />}
        {work.runId && <RunLink id={work.runId}>Run</RunLink>}
        <PlanLink work={work} />
      </p>
    </div>
  );
}
