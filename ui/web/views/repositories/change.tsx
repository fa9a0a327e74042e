// The commit of a run, as a line of its page and as a cell of a list.

import type { ComponentChildren } from 'preact';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { Facts } from '../../kit/Layout';

type Git = Api<'GitView'>;

const GIT_LABELS = ['repo', 'event', 'sha', 'branch', 'tag', 'pr', 'base', 'author', 'fork'];

/** The message is left out if it is the `title` of the page. */
export function ChangeFacts({ git, title }: { git: Git; title?: string }) {
  const { repo, branch } = git;
  // The run of an issue only begins at its commit.
  const isOfCommit = git.event !== 'issue';
  const facts = {
    Repository: <a href={link(['repositories', repo])}>{repo}</a>,
    Branch: branch && <a href={link(['runs'], { repo, branch })}>{branch}</a>,
    Tag: git.tag,
    'Pull request': git.pr && (
      <span class="row">
        <HostLink url={git.prUrl}>#{git.pr}</HostLink>
        <span>
          {[git.fork && 'from a fork or an agent', git.base && `into ${git.base}`].filter(Boolean).join(' ')}
        </span>
      </span>
    ),
    Commit: (
      <HostLink url={git.commitUrl}>
        <Sha sha={git.sha} />
      </HostLink>
    ),
    Author: isOfCommit && git.author,
    Message: isOfCommit && git.message !== title && git.message,
  };
  return (
    <div data-testid="change">
      <Facts inline facts={facts} />
    </div>
  );
}

export function ChangeCell({ git }: { git: Git }) {
  const ref = git.pr ? `#${git.pr}${git.fork ? ' (untrusted)' : ''}` : (git.branch ?? git.tag);
  return (
    <span title={[git.sha, git.repo, ref, git.author].join(' · ')}>
      <Sha sha={git.sha} /> {git.repo} <bdi class="label">{ref}</bdi> <bdi class="muted">{git.author}</bdi>
    </span>
  );
}

export function Sha({ sha }: { sha: string }) {
  return <code title={sha}>{sha.slice(0, 7)}</code>;
}

/** A plain git address, such as a path, is not a page. */
export function HostLink({ url = '', children }: { url?: string; children: ComponentChildren }) {
  if (!/^https?:\/\//.test(url)) return <span>{children}</span>;
  return (
    <a href={url} target="_blank" rel="noreferrer">
      {children}
    </a>
  );
}

/** `main` for `refs/heads/main`, and `#7` for `refs/pull/7/head`. */
export function shortRef(ref: string): string {
  const [, kind, name = ref] = /^refs\/(heads|tags|pull)\/(.+)/.exec(ref) ?? [];
  if (kind === 'pull') return `#${Number.parseInt(name, 10)}`;
  return kind === 'tags' ? `tag ${name}` : name;
}

/** `ci.yaml` for `.orc/ci.yaml`. */
export function fileName(path: string): string {
  return path.replace(/^\.orc\//, '');
}

/** Leaves out the labels that only repeat the commit. */
export function withoutGitLabels(labels: Record<string, unknown>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(labels).filter(([name]) => !GIT_LABELS.includes(name)));
}
