// The pages that a sign-in passes through. They have no navigation, and work without a session.

import { useEffect, useState } from 'preact/hooks';
import { callOnce } from '../../api/client';
import { startSignIn } from '../../api/provider';
import { identity } from '../../api/session';
import { address, link, param, segments } from '../../app/location';
import { SignInCard, SignInForm } from '../../app/SignIn';
import { ErrorNotice, Loading } from '../../kit/Notice';
import { ConfirmLogin } from './ConfirmLogin';

export function SignInPage() {
  const [first, second] = segments();
  if (first === 'login') return <ConfirmLogin />;
  return (
    <Redirect findTarget={second === 'callback' ? finish : () => startSignIn(param('return') || '/ui/')} />
  );
}

/** Moves on to another page, or says why the sign-in failed. */
function Redirect({ findTarget }: { findTarget: () => Promise<string> }) {
  const [error, setError] = useState<unknown>(undefined);
  useEffect(() => void findTarget().then((target) => location.replace(target), setError), []);
  const hasUsedToken = identity.value !== undefined;
  useEffect(() => {
    if (hasUsedToken) location.replace(link([]));
  }, [hasUsedToken]);
  if (error === undefined) {
    return (
      <SignInCard title="Signing in">
        <Loading />
      </SignInCard>
    );
  }
  return (
    <SignInCard title="The sign-in failed">
      <ErrorNotice error={error} />
      <SignInForm returnTo="/ui/" />
    </SignInCard>
  );
}

async function finish(): Promise<string> {
  const query = address.peek().search.slice(1);
  // The provider's code stays out of the history, and a reload leads to the start page.
  history.replaceState(null, '', link([]));
  const { returnTo } = await callOnce('post', '/access/sign-in/finish', { query });
  return document.baseURI + returnTo.slice('/ui/'.length);
}
