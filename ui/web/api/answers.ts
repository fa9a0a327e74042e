// Reads the pages and the problems that the API answers with.

import { ApiError } from './client';
import type { Api } from './types';

const PAGE_SIZE_MAX = 500;

export async function allPages<T>(
  load: (query: { limit: number; cursor?: string }) => Promise<{ items: T[]; nextCursor?: string | null }>,
): Promise<T[]> {
  const all: T[] = [];
  let cursor: string | undefined;
  do {
    const page = await load({ limit: PAGE_SIZE_MAX, cursor });
    all.push(...page.items);
    cursor = page.nextCursor ?? undefined;
  } while (cursor);
  return all;
}

export function hasCode(error: unknown, code: Api<'ProblemCode'>): error is ApiError {
  return error instanceof ApiError && error.problem.code === code;
}

export function isNotFound(error: unknown): boolean {
  return error instanceof ApiError && error.problem.status === 404;
}

export function ignoreNotFound(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}
