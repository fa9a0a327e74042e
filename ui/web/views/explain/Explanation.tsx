// Explains why a run or a task waits or how it ended, with the causes and what would help.

import type { ComponentChildren } from 'preact';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { capitalized, count } from '../../format/text';
import { Notice, Prose } from '../../kit/Notice';
import { lookOf } from '../../kit/Status';
import { shownStatus } from '../tasks/waits';
import { afterName, headingOf } from './wording';
import './explain.css';

type Explained = Api<'Explanation'>;

const CAUSES_AT_FIRST = 3;

interface Props {
  subject: 'run' | 'task';
  explanation: Explained;
  /** The link to the step or task with this id. */
  hrefOf?: (id: string) => string;
  children?: ComponentChildren;
}

export function Explanation({ subject, explanation, hrefOf, children }: Props) {
  const { tone } = lookOf(shownStatus(explanation));
  const causes = rootCauses(explanation);
  const hints = new Set([explanation, ...causes].flatMap(({ unblock }) => unblock ?? []));
  const lines = causes.map(({ id, name, summary }) => (
    <p key={id}>
      {hrefOf ? <a href={hrefOf(id)}>{name}</a> : <strong>{name}</strong>}
      <LinkedProse text={afterName(summary, explanation)} />
    </p>
  ));
  // One more line takes no more room than the offer to show it.
  const shown = lines.length > CAUSES_AT_FIRST + 1 ? CAUSES_AT_FIRST : lines.length;
  return (
    <Notice tone={tone === 'run' ? 'wait' : tone}>
      <div class="explain" data-testid="explanation">
        <p>
          <strong>
            <LinkedProse text={capitalized(headingOf(subject, explanation))} />
          </strong>
        </p>
        {lines.slice(0, shown)}
        {shown < lines.length && (
          <details>
            <summary>{count(lines.length - shown)} more</summary>
            {lines.slice(shown)}
          </details>
        )}
        {children}
        {[...hints].map((hint) => (
          <p key={hint} class="muted">
            <LinkedProse text={capitalized(hint)} />
          </p>
        ))}
      </div>
    </Notice>
  );
}

/** The ids of runs become links, except in a command. */
export function LinkedProse({ text }: { text: string }) {
  const parts = text.split(/(`[^`]+`|\brun_\w{26}\b)/).map((part, index) =>
    index % 2 && part.startsWith('run_') ? (
      <a key={index} href={link(['runs', part])}>
        {part}
      </a>
    ) : (
      <Prose key={index} text={part} />
    ),
  );
  return <>{parts}</>;
}

/** The ends of the chains of causes. The links between them only repeat their words. */
function rootCauses({ because = [] }: Explained): Explained[] {
  return because.flatMap((cause) => (cause.because?.length ? rootCauses(cause) : [cause]));
}
