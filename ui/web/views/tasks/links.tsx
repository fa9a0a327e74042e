// Links to the things that a task refers to.

import { link, linkHere, segments } from '../../app/location';

/** Within the view of tasks, the link keeps the filters and the tab. */
export function taskLink(task: string): string {
  return segments()[0] === 'tasks' ? linkHere({ task }) : link(['tasks'], { task });
}

/** Texts, one on each line, in which the ids of tasks and runs are links. */
export function LinkedLines({ lines }: { lines: readonly string[] }) {
  const linked = (id: string) => (
    <a key={id} class="mono" href={id.startsWith('run_') ? link(['runs', id]) : taskLink(id)}>
      {id}
    </a>
  );
  return (
    <>
      {lines.map((line) => (
        <p key={line}>
          {line.split(/((?:run|task)_[\w-]+)/).map((part, index) => (index % 2 ? linked(part) : part))}
        </p>
      ))}
    </>
  );
}

export function WorkerLink({ id }: { id: string | null | undefined }) {
  return id ? <a href={link(['workers', id])}>{id}</a> : null;
}
