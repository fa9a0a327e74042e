// Places nodes so that few edges cross. This module is loaded on demand, so it imports only types of the page.

import { Graph, layout } from '@dagrejs/dagre';
import type { Placer, Point } from './layout';

export const placeWithDagre: Placer = (ids, edges, { width, height, gapX, gapY, margin }) => {
  const graph = new Graph();
  graph.setGraph({ rankdir: 'LR', ranksep: gapX, nodesep: gapY, marginx: margin, marginy: margin });
  // dagre keeps nodes in plain objects, where an id such as `constructor` would already exist.
  const key = (id: string) => `:${id}`;
  for (const id of ids) graph.setNode(key(id), { width, height });
  for (const { from, to } of edges) graph.setEdge(key(from), key(to), {});
  layout(graph);
  return {
    centres: new Map(ids.map((id) => [id, graph.node(key(id)) as Point])),
    // An edge has a point at each end, in each gap and in each column. Only those in columns are detours.
    detours: edges.map(({ from, to }) =>
      (graph.edge(key(from), key(to)).points as Point[]).slice(1, -1).filter((_, index) => index % 2 === 1),
    ),
  };
};
