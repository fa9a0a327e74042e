// A graph without cycles, as links on a canvas that scrolls and zooms. Arrow keys follow its edges.

import { useLayoutEffect } from 'preact/hooks';
import { words } from '../../format/text';
import { Loading } from '../../kit/Notice';
import { lookOf, StatusIcon } from '../../kit/Status';
import { type Edge, type Layout, NODE, nodeBeside, type Point, withoutBypasses } from './layout';
import { useLayout } from './use-layout';
import { HEIGHT_MAX, useViewport } from './use-viewport';
import './graph.css';

const ZOOM_FACTOR = 1.4;

interface GraphNode {
  id: string;
  name: string;
  type: string;
  status?: string;
  /** Shown after the status, such as a duration. */
  note?: string;
}

interface Props {
  label: string;
  nodes: readonly GraphNode[];
  edges: readonly Edge[];
  selected?: string;
  hrefOf?: (id: string) => string | undefined;
}

export function Graph(props: Props) {
  const ids = props.nodes.map(({ id }) => id);
  const groups = props.nodes.filter(({ type }) => type === 'parallel').map(({ id }) => id);
  const layout = useLayout(ids, withoutBypasses(props.edges, groups));
  return layout ? <Canvas {...props} layout={layout} /> : <Loading />;
}

function Canvas({ label, nodes, selected, hrefOf, layout }: Props & { layout: Layout }) {
  const { width, height, centres, edges } = layout;
  const { box, zoom, fitting, zoomTo, reveal } = useViewport(layout);
  const entry = selected && centres.has(selected) ? selected : nodes[0]?.id;
  useLayoutEffect(() => reveal(entry), [entry, layout]);

  const moveFocus = (event: KeyboardEvent) => {
    const { node } = (event.target as HTMLElement).dataset;
    if (!node || !event.key.startsWith('Arrow') || event.altKey || event.metaKey) return;
    event.preventDefault();
    const next = nodeBeside(layout, node, event.key);
    if (next) box.current?.querySelector<HTMLElement>(`[data-node="${CSS.escape(next)}"]`)?.focus();
  };
  const pathOf = (shown: Layout['edges']) => shown.map(({ path }) => path).join('');
  return (
    <div class="graph">
      {/* biome-ignore lint/a11y/useSemanticElements: this is not a group of form controls */}
      <div
        ref={box}
        class="graph-box"
        style={{ maxHeight: `${HEIGHT_MAX}px` }}
        role="group"
        aria-label={label}
        onKeyDown={moveFocus}
      >
        <div class="graph-extent" style={{ width: `${width * zoom}px`, height: `${height * zoom}px` }}>
          <div class="graph-canvas" style={{ transform: `scale(${zoom})` }}>
            <svg width={width} height={height} aria-hidden="true">
              <path d={pathOf(edges)} />
              <path
                class="graph-selected"
                d={pathOf(edges.filter(({ from, to }) => from === selected || to === selected))}
              />
            </svg>
            {nodes.map((node) => (
              <Node
                key={node.id}
                node={node}
                centre={centres.get(node.id) as Point}
                href={hrefOf?.(node.id)}
                isSelected={node.id === selected}
                isEntry={node.id === entry}
              />
            ))}
          </div>
        </div>
      </div>
      {fitting < 1 && (
        <div class="graph-zoom row">
          <button
            type="button"
            class="button"
            aria-label="Zoom out"
            onClick={() => zoomTo(zoom / ZOOM_FACTOR)}
          >
            −
          </button>
          <button
            type="button"
            class="button"
            aria-label="Zoom in"
            onClick={() => zoomTo(zoom * ZOOM_FACTOR)}
          >
            +
          </button>
          <button type="button" class="button" onClick={() => zoomTo(zoom > fitting ? fitting : 1)}>
            {zoom > fitting ? 'Fit' : 'Full size'}
          </button>
        </div>
      )}
    </div>
  );
}

function Node(props: {
  node: GraphNode;
  centre: Point;
  href?: string;
  isSelected: boolean;
  isEntry: boolean;
}) {
  const { node, centre, href } = props;
  const status = node.status && words(node.status).toLowerCase();
  const details = [status, node.note].filter(Boolean).join(' · ');
  return (
    // biome-ignore lint/a11y/useAriaPropsSupportedByRole: it is a link or an image, and both have names
    <a
      class={`graph-node tone-${lookOf(node.status ?? '').tone}`}
      style={{
        left: `${centre.x - NODE.width / 2}px`,
        top: `${centre.y - NODE.height / 2}px`,
        width: `${NODE.width}px`,
        height: `${NODE.height}px`,
      }}
      {...(href ? { href } : { role: 'img' })}
      // The graph is one stop of the tab key, however many nodes it has.
      tabIndex={props.isEntry ? 0 : -1}
      aria-label={details ? `${node.name}, ${details}` : node.name}
      aria-current={props.isSelected || undefined}
      title={`${node.name}\n${details}`}
      data-node={node.id}
      data-status={node.status}
    >
      {node.status && <StatusIcon status={node.status} />}
      <span class="grow">
        <span class="graph-name clip">{node.name}</span> <span class="hint clip">{details}</span>
      </span>
    </a>
  );
}
