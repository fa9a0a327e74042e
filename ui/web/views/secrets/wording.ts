import type { Api } from '../../api/types';

/** The name that workflows use, without the repository and the environment. */
export function shortName(name: string): string {
  return name.replace(/.*:/, '');
}

export function audienceOf({ repo, environment, branches, workflows }: Partial<Api<'SecretView'>>): string {
  if (environment) return `Deployments to ${environment}`;
  if (repo) return branches ? 'All runs except those of forks' : 'The default branch and trusted tags';
  return workflows?.join(', ') || 'All workflows outside repositories';
}
