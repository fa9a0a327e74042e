import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { isNarrow } from './media';
import { Status } from './Status';

interface Props {
  /** The kind of the selected thing, such as `Task`. */
  label: string;
  title: string;
  status?: string;
  actions?: ComponentChildren;
  /** The link to the view without this panel. */
  close: string;
  closeLabel?: string;
  testId?: string;
  /** Default: `sticky`, which keeps the panel in sight beside a long list. */
  class?: string;
  children: ComponentChildren;
}

/** The details of the selected row, beside its list in a `.split`. */
export function Panel(props: Props) {
  const header = useRef<HTMLDivElement>(null);
  useEffect(() => {
    // A panel that a person picked may open off the screen. One from the address leaves the page at its top.
    const isPicked = isNarrow.peek() || document.activeElement?.matches('main a');
    if (isPicked) header.current?.scrollIntoView({ block: 'nearest' });
  }, []);
  return (
    <section
      class={`card panel ${props.class ?? 'sticky'}`}
      aria-label={props.label}
      data-testid={props.testId}
    >
      <div ref={header} class="card-header row">
        <h2>{props.title}</h2>
        <span class="grow">{props.status && <Status status={props.status} />}</span>
        {props.actions}
        <a class="close" href={props.close} aria-label={props.closeLabel ?? 'Close'} data-close>
          ×
        </a>
      </div>
      <div class="card-body stack">{props.children}</div>
    </section>
  );
}
