// The types of the API, derived from its OpenAPI document.

import type { components, paths } from './schema';

/** A type of the API by name, such as `Api<'RunReport'>`. */
export type Api<Name extends keyof components['schemas']> = components['schemas'][Name];

export type Method = 'get' | 'post' | 'put' | 'patch' | 'delete';

/** The paths that support a method, without `/api/v1`. */
export type Route<M extends Method> = {
  [P in keyof paths]: paths[P] extends Record<M, object>
    ? P extends `/api/v1${infer R}`
      ? R
      : never
    : never;
}[keyof paths];

type Operation<M extends Method, R extends string> = `/api/v1${R}` extends keyof paths
  ? paths[`/api/v1${R}`][M]
  : never;
type Field<T, Name extends string> = Name extends keyof T ? NonNullable<T[Name]> : never;
type JsonOf<T> = T extends { content: { 'application/json': infer Body } } ? Body : undefined;

export interface Options<M extends Method, R extends string> {
  path?: Field<Field<Operation<M, R>, 'parameters'>, 'path'>;
  /** Empty parameters are left out. */
  query?: Field<Field<Operation<M, R>, 'parameters'>, 'query'>;
  body?: JsonOf<Field<Operation<M, R>, 'requestBody'>>;
  /** A body that is not JSON. Name its type in `headers`. */
  text?: string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
}

export type Answer<M extends Method, R extends string> =
  Field<Operation<M, R>, 'responses'> extends infer All
    ? JsonOf<All[keyof All & (200 | 201 | 202 | 204)]>
    : never;
