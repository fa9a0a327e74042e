import { describe, expect, test } from 'vitest';
import { placeWithDagre } from './dagre';
import { layOut, NODE, nodeBeside, type Placer, placeInLayers } from './layout';

/** Lays out edges that are written as `a>b b>c`. A name alone is a node without edges. */
function layoutOf(text: string, place: Placer) {
  const parts = text.split(' ').map((part) => part.split('>'));
  const edges = parts.filter((part) => part.length === 2).map(([from, to]) => ({ from, to }));
  return layOut([...new Set(parts.flat())], edges, place);
}

describe.each([
  ['layers', placeInLayers],
  ['dagre', placeWithDagre],
])('%s', (_, place) => {
  test.each(['a', 'a b c', 'a>b b>c a>c', 'a>b a>c b>d c>d d>e a>e', 'constructor>__proto__ a>b a>b'])(
    'edges of `%s` lead to the right, and nodes neither overlap nor leave the canvas',
    (text) => {
      const { centres, edges, width, height } = layoutOf(text, place);
      expect(centres.size).toBe(new Set(text.split(/[ >]/)).size);
      for (const { from, to, path } of edges) {
        expect(centres.get(to).x).toBeGreaterThan(centres.get(from).x + NODE.width);
        expect(path).not.toMatch(/NaN|undefined/);
      }
      for (const [id, { x, y }] of centres) {
        expect(Math.min(x, width - x)).toBeGreaterThan(NODE.width / 2);
        expect(Math.min(y, height - y)).toBeGreaterThan(NODE.height / 2);
        const touching = [...centres].filter(
          ([, other]) => Math.abs(other.x - x) < NODE.width && Math.abs(other.y - y) < NODE.height,
        );
        expect(touching.map(([other]) => other)).toEqual([id]);
      }
    },
  );
});

test('layers keep nodes near their predecessors', () => {
  const { centres } = layoutOf('a b c d b>c a>d', placeInLayers);
  expect([centres.get('d').y, centres.get('c').y]).toEqual([centres.get('a').y, centres.get('b').y]);
});

test.each([
  ['a', 'ArrowRight', 'c'],
  ['b', 'ArrowLeft', 'a'],
  ['b', 'ArrowDown', 'c'],
  ['d', 'ArrowUp', 'c'],
  ['b', 'ArrowUp', undefined],
  ['d', 'ArrowRight', undefined],
])('from %s, %s leads to %s', (id, key, expected) => {
  expect(nodeBeside(layoutOf('a>b a>c a>d b>e', placeInLayers), id, key)).toBe(expected);
});
