// The page that `orc login` links to. After a confirmation, it shows the code for the terminal.

import { useState } from 'preact/hooks';
import { hasCode } from '../../api/answers';
import { callOnce, isSignedOut } from '../../api/client';
import { useLoad } from '../../api/query';
import { identity, loadIdentity } from '../../api/session';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { ProviderButton, SignInCard, useProviderHost } from '../../app/SignIn';
import { Button } from '../../kit/Button';
import { Command } from '../../kit/Copy';
import { ErrorNotice, Loaded, Notice, Prose } from '../../kit/Notice';
import { now, Time } from '../../kit/Time';
import { Toasts } from '../../kit/Toasts';

export function ConfirmLogin() {
  const query = useLoad([], loadIdentity, { everyMs: 30_000, live: false });
  const caller = identity.value;
  return (
    <SignInCard title="Sign in the command line">
      {!param('challenge') ? (
        <ErrorNotice error="this link is incomplete: open the whole link that `orc login` printed" />
      ) : caller?.signedInAt ? (
        <Confirmation name={caller.name} />
      ) : caller || isSignedOut.value ? (
        <SignInFirst />
      ) : (
        <Loaded query={query}>{() => null}</Loaded>
      )}
      <Toasts />
    </SignInCard>
  );
}

function Confirmation({ name }: Pick<Api<'Identity'>, 'name'>) {
  const [{ issued, error }, setState] = useState<{ issued?: Api<'LoginCode'>; error?: unknown }>({});
  const confirm = () =>
    callOnce('post', '/access/sign-in/codes', { challenge: param('challenge') }).then(
      (issued) => setState({ issued }),
      (error) => setState({ error }),
    );
  if (issued && now.value < Date.parse(issued.expiresAt)) {
    return (
      <>
        <p role="status">Paste this code into your terminal. Never give it to another person.</p>
        <Command text={issued.code} />
        <p class="hint">
          It works once, and expires <Time at={issued.expiresAt} />.
        </p>
      </>
    );
  }
  return (
    <>
      <p>
        The command line will act as <strong>{name}</strong>, with all your rights.
      </p>
      <Notice tone="warn">
        <Prose text="Continue only if you ran `orc login` yourself just now. If another person sent you this link, close the page." />
      </Notice>
      {error !== undefined && <ErrorNotice error={error} />}
      {hasCode(error, 'SIGN_IN_STALE') ? (
        <SignInFirst />
      ) : (
        <Button id="confirm-login" kind="primary" onClick={confirm}>
          {issued ? 'Show a new code' : 'Show the code'}
        </Button>
      )}
    </>
  );
}

/** The session of a token gets no code. */
function SignInFirst() {
  return (
    <Loaded query={useProviderHost()}>
      {(host) =>
        host ? (
          <ProviderButton host={host} />
        ) : (
          <ErrorNotice error="this cluster has no provider: give `orc login` a token" />
        )
      }
    </Loaded>
  );
}
