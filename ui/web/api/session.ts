// Who uses the page, and what their token allows. The token is exchanged for a cookie and never stored.

import { effect, signal } from '@preact/signals';
import { api, isSignedOut, send } from './client';
import { currentNode, HOME_NODE, keepToCurrentHost, NODES } from './nodes';
import type { Api } from './types';

export type Need = 'read' | 'write' | 'approve' | 'operate' | 'admin';

/** The stored workflow, state key or repository that a call is about. A limited token can make no other calls. */
export interface Scope {
  workflow?: string;
  key?: string;
  repo?: string;
}

export const identity = signal<Api<'Identity'> | undefined>(undefined);

effect(() => {
  if (isSignedOut.value) identity.value = undefined;
});

effect(() => keepToCurrentHost(Boolean(identity.value?.signedInAt)));

export function isLimitedToRepos(): boolean {
  return identity.value?.mode === 'on' && Boolean(identity.value.repos?.length);
}

export async function loadIdentity(): Promise<void> {
  const loaded = await api.get('/access/me');
  if (JSON.stringify(loaded) !== JSON.stringify(identity.peek())) identity.value = loaded;
  isSignedOut.value = false;
}

/** Whether the cluster would accept a call. Pages hide what it would refuse. */
export function may(need: Need, scope: Scope = {}): boolean {
  const caller = identity.value;
  if (reposWith(need).some((pattern) => matchesRepo(pattern, scope.repo))) return true;
  if (!caller?.permissions?.includes(need) || isLimitedToRepos()) return false;
  if (caller.mode !== 'on' || !(caller.workflows?.length || caller.keys?.length)) return true;
  return matchesAny(caller.workflows, scope.workflow) || matchesAny(caller.keys, scope.key);
}

/** The names and patterns of the repositories in which the caller has a role that meets the need. */
export function reposWith(need: Need): string[] {
  const permissions = identity.value?.repoPermissions ?? {};
  return Object.keys(permissions).filter((pattern) => permissions[pattern]?.includes(need));
}

function matchesRepo(pattern: string, repo: string | undefined): boolean {
  if (!pattern.includes('*')) return pattern === repo;
  const source = pattern.replace(/[^\w*]/g, '\\$&').replaceAll('*', '.*');
  return repo !== undefined && new RegExp(`^${source}$`).test(repo);
}

/** `*` matches within one segment of a dotted name, and `**` matches any number of segments. */
export function matchesAny(
  patterns: readonly string[] | null | undefined,
  name: string | undefined,
): boolean {
  const escaped = (segment: string) => segment.replace(/[^\w*]/g, '\\$&').replaceAll('*', '[^.]*');
  const source = (segment: string) => (segment === '**' ? '(?:[^.]*\\.)*' : `${escaped(segment)}\\.`);
  const matches = (pattern: string) =>
    new RegExp(`^${pattern.split('.').map(source).join('')}$`).test(`${name}.`);
  return name !== undefined && (patterns ?? []).some(matches);
}

export async function signIn(token: string): Promise<void> {
  if (!/^[!-~]+$/.test(token)) throw new Error('a token has only letters, digits and `_`: paste it again');
  await onEachHost({ method: 'POST', headers: { authorization: `Bearer ${token}` } });
  // The calls that were refused have moved on to other nodes.
  currentNode.value = HOME_NODE;
  await loadIdentity();
}

export async function signOut(): Promise<void> {
  await onEachHost({ method: 'DELETE' });
  location.reload();
}

/** A cookie belongs to a host name, so failover needs one for each. Fails only if no host accepts the call. */
async function onEachHost(init: RequestInit): Promise<void> {
  const hosts = new Set(NODES.map((node) => new URL(node).hostname));
  const results = await Promise.allSettled(
    [...hosts].map(async (host) => {
      let failure: unknown;
      for (const node of NODES.filter((node) => new URL(node).hostname === host)) {
        try {
          return await send(node, `${node}access/session`, init);
        } catch (error) {
          failure = failure instanceof Error && 'problem' in failure ? failure : error;
        }
      }
      throw failure;
    }),
  );
  if (results.every((result) => result.status === 'rejected')) throw results[0]?.reason;
}
