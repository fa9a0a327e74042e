import { signal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { type Edge, type Layout, layOut, type Placer, placeInLayers } from './layout';

/** dagre takes 0.15 s for 150 nodes, but 1.5 s for 500. Its time grows with the edges, too. */
const DAGRE_NODES_MAX = 150;
const DAGRE_EDGES_MAX = 400;
const DAGRE_WAIT_MS = 3000;

const smallGraphPlacer = signal<Placer | undefined>(undefined);

// The node that served the page may be gone when the first graph is shown.
setTimeout(loadDagre, 2000);

/** Lays a graph out once for each shape. There is no layout while dagre is loading. */
export function useLayout(ids: string[], edges: readonly Edge[]): Layout | undefined {
  const isSmall = ids.length <= DAGRE_NODES_MAX && edges.length <= DAGRE_EDGES_MAX;
  const place = isSmall ? smallGraphPlacer.value : placeInLayers;
  return useMemo(() => {
    if (place) return layOut(ids, edges, place);
    loadDagre();
  }, [JSON.stringify([ids, edges]), place]);
}

function loadDagre(): void {
  const settle = (place: Placer) => {
    smallGraphPlacer.value ??= place;
  };
  setTimeout(settle, DAGRE_WAIT_MS, placeInLayers);
  import('./dagre').then(
    (module) => settle(module.placeWithDagre),
    () => settle(placeInLayers),
  );
}
