import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { signInAtProvider } from '../api/provider';
import { type Query, useQuery } from '../api/query';
import { signIn } from '../api/session';
import { Button } from '../kit/Button';
import { Field } from '../kit/Field';
import { PageHeader } from '../kit/Layout';
import { ErrorNotice } from '../kit/Notice';

/** Shown in place of any view. The address stays, so a link to a run leads there after signing in. */
export function SignIn() {
  return (
    <SignInCard title="Sign in to orc">
      <SignInForm />
    </SignInCard>
  );
}

export function SignInCard({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <main class="sign-in card card-body stack">
      <PageHeader title={title} />
      {children}
    </main>
  );
}

export function SignInForm({ returnTo }: { returnTo?: string }) {
  const host = useProviderHost().data;
  const [error, setError] = useState<unknown>(undefined);
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const token = new FormData(event.target as HTMLFormElement).get('token');
    setError(undefined);
    signIn(String(token).trim()).catch(setError);
  };
  const hint = (
    <>
      An admin creates one with <code>orc token create NAME --role developer</code>. The session lasts 12
      hours.
    </>
  );
  return (
    <form class="stack" onSubmit={submit}>
      {host && (
        <>
          <ProviderButton host={host} returnTo={returnTo} />
          <p class="sign-in-or hint">or</p>
        </>
      )}
      <Field label="Token" hint={hint}>
        <input name="token" type="password" autocomplete="current-password" placeholder="orct_…" required />
      </Field>
      {error !== undefined && <ErrorNotice error={error} />}
      <button type="submit" class={host ? 'button' : 'button primary'} data-testid="sign-in">
        Sign in
      </button>
    </form>
  );
}

/** The host name of the cluster's provider, or `''` if it has none. */
export function useProviderHost(): Query<string> {
  const { data, error } = useQuery('/access/sign-in', {}, { everyMs: Infinity });
  return { data: data && (data.provider ? new URL(data.provider.url).host : ''), error };
}

export function ProviderButton({ host, returnTo }: { host: string; returnTo?: string }) {
  const [error, setError] = useState<unknown>(undefined);
  return (
    <>
      <Button id="sign-in-provider" kind="primary" onClick={() => signInAtProvider(returnTo).catch(setError)}>
        <span class="clip">Sign in with {host}</span>
      </Button>
      {error !== undefined && <ErrorNotice error={error} />}
    </>
  );
}
