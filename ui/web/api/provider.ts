// Signing in through a git host or an OpenID provider. The nodes keep its state in a cookie.

import { callOnce } from './client';

const RETURN_LENGTH_MAX = 1024;

/** The address of this page as the API names it: below `/ui/`, without the prefix of a proxy. */
function currentPath(): string {
  const path = `/ui/${location.pathname.slice(new URL(document.baseURI).pathname.length)}`;
  return (path + location.search).length > RETURN_LENGTH_MAX ? path : path + location.search;
}

/** Leaves for the provider, and returns to this page. */
export async function signInAtProvider(returnTo = currentPath()): Promise<void> {
  const { dashboardUrl } = await callOnce('get', '/access/sign-in');
  // The cookie must belong to the host to which the provider returns.
  const isOwnHost = new URL(dashboardUrl).hostname === location.hostname;
  location.assign(
    isOwnHost ? await startSignIn(returnTo) : `${dashboardUrl}sign-in?return=${encodeURIComponent(returnTo)}`,
  );
}

/** Returns the address of the provider's page. */
export async function startSignIn(returnTo: string): Promise<string> {
  return (await callOnce('post', '/access/sign-in/start', { returnTo })).url;
}
