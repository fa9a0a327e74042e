import type { Edge } from '../graph/layout';

/** The links between the tasks. People can make a cycle in their tracker, so a link that closes one is left out. */
export function edgesOf(tasks: { name: string; blockers: string[] }[]): Edge[] {
  const blockersOf = new Map(tasks.map(({ name, blockers }) => [name, blockers]));
  const [edges, begun, done] = [[] as Edge[], new Set<string>(), new Set<string>()];
  const visit = (to: string) => {
    if (begun.has(to)) return;
    begun.add(to);
    for (const from of blockersOf.get(to)?.filter((name) => blockersOf.has(name)) ?? []) {
      visit(from);
      if (done.has(from)) edges.push({ from, to });
    }
    done.add(to);
  };
  for (const { name } of tasks) visit(name);
  return edges;
}
