import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Card } from '../../kit/Layout';
import './tasks.css';

/** The details of a row, as the last child of a `.split`. `close` is the link to the view without them. */
export function Panel(props: { label: string; title: string; close: string; children: ComponentChildren }) {
  const panel = useRef<HTMLElement>(null);
  // A narrow window has the panel above the list, which may be out of sight.
  useEffect(() => void panel.current?.scrollIntoView({ block: 'nearest' }), []);
  const close = (
    <a href={props.close} data-close>
      Close
    </a>
  );
  return (
    <section ref={panel} class="tasks-panel" aria-label={props.label}>
      <Card title={props.title} actions={close}>
        {props.children}
      </Card>
    </section>
  );
}
