import { signInAtProvider } from '../../api/provider';
import { identity, signOut } from '../../api/session';
import { SignInForm } from '../../app/SignIn';
import { Button } from '../../kit/Button';
import { Card, Facts } from '../../kit/Layout';
import { Time } from '../../kit/Time';
import { limitsOf } from './limits';

export function Account() {
  const caller = identity.value;
  if (!caller || caller.kind === 'anonymous') {
    return (
      <Card title="Account">
        <p>
          This cluster accepts calls without a token. Sign in to act under your name, or to manage tokens.
        </p>
        <SignInForm />
      </Card>
    );
  }
  const leave = caller.kind === 'session' && (
    <>
      {caller.signedInAt && (
        <Button id="sign-in-again" onClick={() => signInAtProvider()}>
          Refresh rights
        </Button>
      )}
      <Button id="sign-out" onClick={signOut}>
        Sign out
      </Button>
    </>
  );
  const repos = Object.entries(caller.repoPermissions ?? {}).map(([repo, needs]) => (
    <p key={repo}>{`${repo}: ${needs.join(', ')}`}</p>
  ));
  return (
    <Card title="Account" actions={leave}>
      <Facts
        facts={{
          'Signed in as': caller.name,
          Roles: !(caller.signedInAt && caller.repos?.length) && caller.roles.join(', '),
          Limits: repos.length === 0 && limitsOf(caller),
          Repositories: repos.length > 0 && repos,
          'Session ends': caller.expiresAt && <Time at={caller.expiresAt} />,
          Access:
            caller.mode === 'on'
              ? 'Calls need a token'
              : 'Calls need no token, so roles and limits restrict only admin calls',
        }}
      />
    </Card>
  );
}
