import { useState } from 'preact/hooks';
import { useQuery } from '../api/query';
import { DialogHost } from '../kit/Dialog';
import { Toasts } from '../kit/Toasts';
import { Run } from '../views/run/Run';
import { Outage } from './Outage';
import { SignIn } from './SignIn';

/** Shows a run without a session if its repository is public, and the sign-in otherwise. */
export function PublicRun({ id }: { id: string }) {
  const { data, error } = useQuery('/runs/{id}', { path: { id } }, { everyMs: Infinity, live: false });
  const [wantsSignIn, setWantsSignIn] = useState(false);
  if (wantsSignIn || error) return <SignIn />;
  if (!data) return null;
  return (
    <>
      <main class="public-run stack">
        <div class="row end">
          <span class="muted">This run is public. Members sign in for its artifacts.</span>
          <button type="button" class="button" onClick={() => setWantsSignIn(true)}>
            Sign in
          </button>
        </div>
        <Outage />
        <Run id={id} />
      </main>
      <DialogHost />
      <Toasts />
    </>
  );
}
