// The nodes that this page may call: the one that served it, and the members that this node named.

import { computed, signal } from '@preact/signals';

const named = document.querySelector<HTMLMetaElement>('meta[name=orc-nodes]')?.content ?? '';

export const HOME_NODE = new URL('../api/v1/', document.baseURI).href;

/** The address of the API on each node, with a slash at the end. */
export const NODES = [HOME_NODE, ...(named.match(/\S+/g) ?? []).map((origin) => `${origin}/api/v1/`)];

/** The nodes that calls fail over to. */
export let usableNodes = NODES;

/** The node that calls and the event stream use. */
export const currentNode = signal(HOME_NODE);

/** When a node last answered, if no node answers now. */
export const offlineSince = signal<number | undefined>(undefined);

/** When an answer last named a leader, if the page has searched for one for longer than an election. */
export const leaderlessSince = signal<number | undefined>(undefined);

/** The data on the page may have changed after this time. */
export const outdatedSince = computed(() => leaderlessSince.value ?? offlineSince.value);

const ELECTION_MAX_MS = 3000;

let election: number | undefined;
let lastAnswerAt = Date.now();
let lastLeaderAt = Date.now();
const silent = new Set<string>();

/** Only one host has the cookie of a sign-in through a provider. */
export function keepToCurrentHost(isKept: boolean): void {
  const { hostname } = new URL(currentNode.peek());
  usableNodes = NODES.filter((node) => !isKept || new URL(node).hostname === hostname);
}

export function nodeAnswered(node: string): void {
  if (silent.has(currentNode.peek())) currentNode.value = node;
  silent.clear();
  lastAnswerAt = Date.now();
  offlineSince.value = undefined;
}

/** Records whether a call has reached a node that knows a leader. */
export function noteLeader(isKnown: boolean): void {
  if (isKnown) {
    lastLeaderAt = Date.now();
    clearTimeout(election);
    election = leaderlessSince.value = undefined;
    return;
  }
  election ??= window.setTimeout(() => {
    leaderlessSince.value = lastLeaderAt;
  }, ELECTION_MAX_MS);
}

export function nodeIsSilent(node: string): void {
  silent.add(node);
  noteLeader(false);
  if (usableNodes.every((usable) => silent.has(usable))) offlineSince.value = lastAnswerAt;
  leaveNode(node);
}

/** Moves on to the next node, unless a concurrent call has already done so. */
export function leaveNode(node: string): void {
  if (currentNode.peek() === node)
    currentNode.value = usableNodes[(usableNodes.indexOf(node) + 1) % usableNodes.length] ?? node;
}

/** Waits before the next try. Every node is tried once without delay. */
export function backOff(failures: number): Promise<void> {
  const delay = failures < usableNodes.length ? 0 : Math.min(100 * failures, 1500) * (0.5 + Math.random());
  return new Promise((resolve) => setTimeout(resolve, delay));
}
