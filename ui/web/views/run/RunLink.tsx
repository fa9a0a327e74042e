import type { ComponentChildren } from 'preact';
import { link } from '../../app/location';

/** A link to another run. Its text is the end of the id by default, because ids of one day begin alike. */
export function RunLink(props: { id: string; step?: string; children?: ComponentChildren }) {
  return (
    <a href={link(['runs', props.id], { step: props.step })} title={props.id}>
      {props.children ?? <span class="mono">run_…{props.id.slice(-8)}</span>}
    </a>
  );
}
