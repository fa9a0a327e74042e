// The sections of the navigation. Views may import this file, because it imports none of them.

import { identity, isLimitedToRepos, may } from '../api/session';

interface Section {
  /** The first segment of the path. */
  path: string;
  title: string;
  /** The heading in the navigation. The sections for daily work have none, and come first. */
  group?: 'Execution' | 'Storage' | 'System';
  /** The key that opens the section after `g`. */
  key: string;
  /** Whether a token that cannot read everything may still use the section. */
  allowsLimited?: () => boolean;
}

const hasWorkflows = () => Boolean(identity.value?.workflows?.length);
const hasKeys = () => Boolean(identity.value?.keys?.length);

export const SECTIONS: Section[] = [
  { path: '', title: 'Overview', key: 'o' },
  { path: 'runs', title: 'Runs', key: 'r', allowsLimited: () => hasWorkflows() || isLimitedToRepos() },
  { path: 'repositories', title: 'Repositories', key: 'p', allowsLimited: isLimitedToRepos },
  { path: 'workflows', title: 'Workflows', key: 'w', allowsLimited: hasWorkflows },
  { path: 'agents', title: 'Agents', group: 'Execution', key: 'i', allowsLimited: isLimitedToRepos },
  { path: 'tasks', title: 'Tasks', group: 'Execution', key: 't' },
  { path: 'workers', title: 'Workers', group: 'Execution', key: 'k' },
  { path: 'components', title: 'Components', group: 'Execution', key: 'm' },
  { path: 'state', title: 'State', group: 'Storage', key: 's', allowsLimited: hasKeys },
  { path: 'secrets', title: 'Secrets', group: 'Storage', key: 'x', allowsLimited: isLimitedToRepos },
  { path: 'caches', title: 'Caches', group: 'Storage', key: 'a', allowsLimited: isLimitedToRepos },
  { path: 'hooks', title: 'Hooks', group: 'System', key: 'h' },
  { path: 'events', title: 'Events', group: 'System', key: 'e' },
  { path: 'cluster', title: 'Cluster', group: 'System', key: 'c' },
  { path: 'settings', title: 'Settings', group: 'System', key: ',', allowsLimited: () => true },
];

export function allowedSections(): Section[] {
  return SECTIONS.filter((section) => may('read') || section.allowsLimited?.());
}

/** The start page of a limited token is its repositories, or else its first section. */
export function startPath(): string | undefined {
  return isLimitedToRepos() ? 'repositories' : allowedSections()[0]?.path;
}
