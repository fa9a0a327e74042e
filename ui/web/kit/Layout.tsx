// The parts that views are laid out with.

import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { outdatedSince } from '../api/nodes';
import { link, linkHere, param } from '../app/location';
import { words } from '../format/text';
import { Status } from './Status';
import { Time } from './Time';

interface HeaderProps {
  title: string;
  /** The list that this view belongs to, such as `runs`. */
  parent?: string;
  status?: string;
  /** Since when the view's data has not been refreshed. By default, the start of an outage. */
  outdatedAt?: number | false;
  /** Shown after the title, such as an id. */
  details?: ComponentChildren;
  /** The actions of the view. */
  children?: ComponentChildren;
}

/** The heading of a view. It also sets the title of the tab. */
export function PageHeader({ title, parent, status, outdatedAt, details, children }: HeaderProps) {
  const since = outdatedAt ?? outdatedSince.value;
  useEffect(() => {
    document.title = [status && words(status), title, 'orc'].filter(Boolean).join(' · ');
  }, [title, status]);
  return (
    <div class="page-header">
      <div class="row grow">
        {parent && (
          <a class="parent" href={link([parent])}>
            {words(parent)}
          </a>
        )}
        <h1 title={title}>{title}</h1>
        {status && (
          <span aria-live="polite" data-testid="page-status">
            <Status status={status} />
          </span>
        )}
        {details}
        {since && (
          <span class="status tone-warn" data-testid="outdated">
            Last updated <Time at={since} />
          </span>
        )}
      </div>
      <div class="row">{children}</div>
    </div>
  );
}

/** A titled section. Use `flush` for a table or graph that reaches the border. */
export function Card(props: {
  title?: string;
  actions?: ComponentChildren;
  flush?: boolean;
  children: ComponentChildren;
}) {
  return (
    <section class="card">
      {props.title && (
        <div class="card-header row">
          <h2 class="grow">{props.title}</h2>
          {props.actions}
        </div>
      )}
      <div class={props.flush ? '' : 'card-body stack'}>{props.children}</div>
    </section>
  );
}

/** The tab that the address selects among `tabs`, or else the first. */
export function currentTab<Id extends string>(tabs: Partial<Record<Id, string>>, name = 'tab'): Id {
  return (Object.hasOwn(tabs, param(name)) ? param(name) : Object.keys(tabs)[0]) as Id;
}

/** Links that select a part of the view. `tabs` maps their ids to their labels. */
export function Tabs(props: { tabs: Record<string, string>; name?: string; label: string }) {
  const { tabs, name = 'tab', label } = props;
  const current = currentTab(tabs, name);
  return (
    <nav class="tabs" aria-label={label}>
      {Object.entries(tabs).map(([id, text]) => (
        <a key={id} href={linkHere({ [name]: id })} aria-current={id === current ? 'page' : undefined}>
          {text}
        </a>
      ))}
    </nav>
  );
}

/** Names with values. Empty values are left out. `inline` puts them side by side. */
export function Facts({ facts, inline }: { facts: Record<string, ComponentChildren>; inline?: boolean }) {
  const shown = Object.entries(facts).filter(([, value]) => value || value === 0);
  return (
    <dl class={inline ? 'facts inline' : 'facts'}>
      {shown.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Labels({ labels }: { labels: Record<string, unknown> }) {
  return (
    <span class="labels">
      {Object.entries(labels).map(([name, value]) => (
        <span class="label" key={name}>{`${name}: ${value}`}</span>
      ))}
    </span>
  );
}

/** Leaves out the labels that orc sets, which would crowd out the user's. */
export function userLabels(labels: Record<string, unknown>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(labels).filter(([name]) => !name.startsWith('orc.')));
}
