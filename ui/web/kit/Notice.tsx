import type { ComponentChildren } from 'preact';
import { ApiError } from '../api/client';
import { outdatedSince } from '../api/nodes';
import type { Query } from '../api/query';
import { capitalized } from '../format/text';
import { StatusIcon } from './Status';

const STATUS_OF_TONE = { ok: 'ok', fail: 'failed', warn: 'warning', wait: 'waiting', idle: 'queued' };

export function Notice(props: { tone: keyof typeof STATUS_OF_TONE; children: ComponentChildren }) {
  return (
    <div class={`notice tone-${props.tone}`} role={props.tone === 'fail' ? 'alert' : 'status'}>
      <StatusIcon status={STATUS_OF_TONE[props.tone]} />
      <div class="grow">{props.children}</div>
    </div>
  );
}

/** Says what happened, where, and what to do. */
export function ErrorNotice({ error }: { error: unknown }) {
  const problem = error instanceof ApiError ? error.problem : undefined;
  const places = problem?.errors?.filter((place) => place.detail !== problem.detail) ?? [];
  const repeatsPlace = places.some((place) => problem?.detail.includes(place.detail));
  return (
    <Notice tone="fail">
      {!repeatsPlace && (
        <p>
          <Prose text={capitalized(messageOf(error))} />
        </p>
      )}
      {places.map(({ pointer, line, detail }) => (
        <p key={pointer + detail}>
          <code>{line ? `line ${line}` : pointer}</code> <Prose text={detail} />
        </p>
      ))}
      {problem?.hint && (
        <p>
          <Prose text={capitalized(problem.hint)} />
        </p>
      )}
    </Notice>
  );
}

/** The error of an attempt or of a message. */
export function Failure({ error }: { error: { code: string; message: string } }) {
  return (
    <p>
      <code>{error.code}</code> {error.message}
    </p>
  );
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** A message of the API, with its `quoted` names as code. */
export function Prose({ text }: { text: string }) {
  return (
    <>{text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part))}</>
  );
}

/** Shows the data of a query, and its error. Data stays visible while a refresh fails. */
export function Loaded<T>({
  query,
  children,
}: {
  query: Query<T>;
  children: (data: T) => ComponentChildren;
}) {
  const { data, error } = query;
  // The page already has one notice about an outage.
  const isOutage = outdatedSince.value !== undefined;
  const showsError =
    error !== undefined && !(isOutage && error instanceof ApiError && error.problem.retryable);
  const placeholder = isOutage ? <p class="empty">Waiting for the cluster…</p> : <Loading />;
  return (
    <>
      {showsError && <ErrorNotice error={error} />}
      {data !== undefined ? children(data) : !showsError && placeholder}
    </>
  );
}

export function Loading() {
  return (
    <p class="empty loading" aria-busy="true">
      Loading…
    </p>
  );
}
