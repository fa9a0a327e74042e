import { useState } from 'preact/hooks';
import { signIn } from '../api/session';
import { Field } from '../kit/Field';
import { PageHeader } from '../kit/Layout';
import { ErrorNotice } from '../kit/Notice';

/** Shown in place of any view. The address stays, so a link to a run leads there after signing in. */
export function SignIn() {
  return (
    <main class="sign-in card card-body stack">
      <PageHeader title="Sign in to orc" />
      <SignInForm />
    </main>
  );
}

export function SignInForm() {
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
      <Field label="Token" hint={hint}>
        <input name="token" type="password" autocomplete="current-password" placeholder="orct_…" required />
      </Field>
      {error !== undefined && <ErrorNotice error={error} />}
      <button type="submit" class="button primary" data-testid="sign-in">
        Sign in
      </button>
    </form>
  );
}
