import type { Api } from '../../api/types';
import { link } from '../../app/location';

/** The view of an event's subject, if it has one. The type comes first, because a key may be named like an id. */
export function subjectLink({ type, subject, data }: Api<'Event'>): string | undefined {
  const [kind] = type.split('.');
  const { componentId, stepId } = (data ?? {}) as { componentId?: string; stepId?: string };
  if (kind === 'state') return link(['state'], { key: subject });
  if (kind === 'component') return link(['components'], { component: subject });
  if (kind === 'message') return componentId && link(['components'], { component: componentId });
  if (kind === 'definition') return link(['workflows', subject]);
  if (subject.startsWith('task_')) return link(['tasks'], { task: subject });
  const step = kind === 'step' ? stepId : undefined;
  return subject.startsWith('run_') ? link(['runs', subject], { step }) : undefined;
}
