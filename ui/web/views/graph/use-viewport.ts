import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Layout, NODE, type Point } from './layout';

/** A graph shrinks to fit its box by itself only while its text stays readable. */
const READABLE_ZOOM = 0.8;
const ZOOM_MAX = 1.5;
export const HEIGHT_MAX = 400;

/** The zoom and the scroll position of the box around a layout. */
export function useViewport({ width, height, centres }: Layout) {
  const box = useRef<HTMLDivElement>(null);
  const [boxWidth, setBoxWidth] = useState(0);
  const [chosen, setChosen] = useState<number>();
  const fitting = Math.min(1, (boxWidth || width) / width, HEIGHT_MAX / height);
  const zoom = chosen ?? Math.max(fitting, READABLE_ZOOM);
  /** The point of the layout that stays in the middle of the box when the zoom changes. */
  const anchor = useRef<Point | undefined>(undefined);

  const scrollToAnchor = () => {
    if (!box.current || !anchor.current) return;
    const { x, y } = anchor.current;
    box.current.scrollTo(x * zoom - box.current.clientWidth / 2, y * zoom - box.current.clientHeight / 2);
  };
  useLayoutEffect(scrollToAnchor, [zoom]);
  useLayoutEffect(() => {
    const element = box.current as HTMLElement;
    const measure = () => setBoxWidth(element.offsetWidth);
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);

  /** The middle of the box, and its distance from the sides, in units of the layout. */
  const visible = () => {
    const { scrollLeft, scrollTop, clientWidth, clientHeight } = box.current as HTMLElement;
    const [reachX, reachY] = [clientWidth / 2 / zoom, clientHeight / 2 / zoom];
    return { x: scrollLeft / zoom + reachX, y: scrollTop / zoom + reachY, reachX, reachY };
  };
  const zoomTo = (wanted: number) => {
    // While the whole graph is shown, its middle is less useful than the last point of interest.
    if (zoom > fitting) anchor.current = visible();
    setChosen(Math.min(Math.max(wanted, fitting), ZOOM_MAX));
  };
  const reveal = (id = '') => {
    const { x, y, reachX, reachY } = visible();
    const centre = centres.get(id);
    if (!centre) return;
    anchor.current = centre;
    const isCut =
      Math.abs(centre.x - x) > reachX - NODE.width / 2 || Math.abs(centre.y - y) > reachY - NODE.height / 2;
    if (isCut) scrollToAnchor();
  };
  return { box, zoom, fitting, zoomTo, reveal };
}
