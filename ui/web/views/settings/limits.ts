import type { Api } from '../../api/types';

export const LIMITS = ['repos', 'workflows', 'keys', 'actions'] as const;

/** `workflows: deploy.*; keys: app.**`, or `None`. */
export function limitsOf(token: Pick<Api<'TokenInfo'>, (typeof LIMITS)[number]>): string {
  const limits = LIMITS.flatMap((kind) => (token[kind]?.length ? `${kind}: ${token[kind].join(', ')}` : []));
  return limits.join('; ') || 'None';
}
