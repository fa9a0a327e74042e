import type { RefObject } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';

/** Rows beyond each edge, so that scrolling and the keys `j` and `k` always find the next row. */
const OVERSCAN = 8;
/** The range moves by several rows at once, so that most frames of scrolling need no layout. */
const STEP = 4;

/**
 * The rows of equal height that a scrolling box shows, from `first` up to but not including `end`.
 * The box must be rendered together with the calling component.
 */
export function useVirtualRows(box: RefObject<HTMLElement | null>, rowCount: number, rowHeight: number) {
  const [top, setTop] = useState(0);
  const [visible, setVisible] = useState(30);
  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const measure = () => {
      setTop(Math.floor(element.scrollTop / rowHeight / STEP) * STEP);
      setVisible(Math.ceil(element.clientHeight / rowHeight) + 1);
    };
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    element.addEventListener('scroll', measure, { passive: true });
    return () => {
      observer.disconnect();
      element.removeEventListener('scroll', measure);
    };
  }, [box, rowHeight]);
  const end = Math.min(top + visible + OVERSCAN, rowCount);
  return { first: Math.max(0, Math.min(top, end - visible) - OVERSCAN), end };
}
