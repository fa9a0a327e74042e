// The address of the page as a signal. It holds the whole state of a view, so that every view can be linked.

import { signal } from '@preact/signals';

const BASE = new URL(document.baseURI).pathname;

type Params = Record<string, string | number | boolean | null | undefined>;

export const address = signal(new URL(location.href));

/** The decoded segments of the path after `/ui/`. */
export function segments(): string[] {
  const parts = address.value.pathname.slice(BASE.length).split('/').filter(Boolean);
  try {
    return parts.map(decodeURIComponent);
  } catch {
    return parts;
  }
}

/** A query parameter of the current view, or `''`. */
export function param(name: string): string {
  return address.value.searchParams.get(name) ?? '';
}

/** A link to a view: `link(['runs', id], { step })`. */
export function link(path: string[], params: Params = {}): string {
  return withParams(new URL(BASE + path.map(encodeURIComponent).join('/'), location.href), params);
}

/** A link to the current view with some parameters changed. An empty value removes its parameter. */
export function linkHere(params: Params): string {
  return withParams(new URL(address.value), params);
}

/** Changes parameters without a new entry in the history, as filters and selections do. */
export function setParams(params: Params): void {
  history.replaceState(null, '', linkHere(params));
  address.value = new URL(location.href);
}

export function navigate(href: string): void {
  const pathBefore = location.pathname;
  if (new URL(href, location.href).href !== location.href) history.pushState(null, '', href);
  address.value = new URL(location.href);
  if (location.pathname !== pathBefore) scrollTo(0, 0);
}

/** Makes links within the dashboard change the view without loading the page again. */
export function followLinks(): void {
  addEventListener('popstate', () => {
    address.value = new URL(location.href);
  });
  addEventListener('click', (event) => {
    const anchor = (event.target as Element).closest('a[href]:not([target], [download])');
    const opensElsewhere = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
    if (!anchor || opensElsewhere || event.defaultPrevented) return;
    const target = new URL(anchor.getAttribute('href') ?? '', document.baseURI);
    if (target.origin !== location.origin || !target.pathname.startsWith(BASE)) return;
    event.preventDefault();
    navigate(target.href);
  });
}

function withParams(url: URL, params: Params): string {
  for (const [name, value] of Object.entries(params)) {
    if (value || value === 0) url.searchParams.set(name, String(value));
    else url.searchParams.delete(name);
  }
  return url.pathname + url.search;
}
