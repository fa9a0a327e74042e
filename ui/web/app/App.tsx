import { useEffect, useErrorBoundary, useRef } from 'preact/hooks';
import { isSignedOut } from '../api/client';
import { useLoad } from '../api/query';
import { identity, loadIdentity } from '../api/session';
import { closeDialog, DialogHost } from '../kit/Dialog';
import { PageHeader } from '../kit/Layout';
import { ErrorNotice, Loaded } from '../kit/Notice';
import { Toasts } from '../kit/Toasts';
import { address, link, segments } from './location';
import { Navigation } from './Navigation';
import { Outage } from './Outage';
import { PublicRun } from './PublicRun';
import { VIEWS } from './routes';
import { SignIn } from './SignIn';
import { allowedSections, SECTIONS, startPath } from './sections';

export function App() {
  const caller = useLoad([], loadIdentity, { everyMs: 30_000, live: false });
  const main = useRef<HTMLElement>(null);
  const { pathname } = address.value;
  const firstPath = useRef<string | undefined>(pathname);
  useEffect(() => {
    // As after loading a page, the keyboard continues at the top of the new view.
    if (pathname === firstPath.current) return;
    firstPath.current = undefined;
    closeDialog();
    main.current?.focus({ preventScroll: true });
  }, [pathname]);
  if (isSignedOut.value) {
    const [path, id] = segments();
    return path === 'runs' && id ? <PublicRun key={id} id={id} /> : <SignIn />;
  }
  return (
    <div class="shell">
      <Navigation onSkip={() => main.current?.focus()} />
      <main ref={main} class="stack" tabIndex={-1}>
        <Outage />
        {identity.value ? <View key={pathname} /> : <Loaded query={caller}>{() => null}</Loaded>}
      </main>
      <DialogHost />
      <Toasts />
    </div>
  );
}

function View() {
  const [error] = useErrorBoundary();
  const [path = '', id, ...rest] = segments();
  const section = SECTIONS.find((section) => section.path === (path || startPath()));
  const views = section && VIEWS[section.path];
  if (error) return <Unavailable title="This view failed" reason={`${error}. Load the page again`} />;
  if (!section || !views || rest.length > 0 || (id && !views.Detail)) {
    return <Unavailable title="Page not found" reason="the dashboard has no view with this address" />;
  }
  if (!allowedSections().includes(section)) {
    return <Unavailable title={section.title} reason="your token does not allow this view" />;
  }
  return id && views.Detail ? <views.Detail id={id} /> : <views.List />;
}

function Unavailable({ title, reason }: { title: string; reason: string }) {
  return (
    <>
      <PageHeader title={title} />
      <ErrorNotice error={reason} />
      <a href={link([])}>Go to the start page</a>
    </>
  );
}
