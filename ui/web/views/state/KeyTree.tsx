import { useLoad } from '../../api/query';
import { identity, may } from '../../api/session';
import { linkHere, param, setParams } from '../../app/location';
import { TextFilter } from '../../kit/Field';
import { Loaded, Prose } from '../../kit/Notice';
import { HOLDS_ROWS, useSteady } from '../../kit/steady';
import { Pager } from '../../kit/Table';
import { foldersOf, listLevel, mayList } from './key-levels';

export function KeyTree() {
  const prefix = param('prefix');
  return (
    <section class="card state-list" aria-label="Keys" {...HOLDS_ROWS}>
      <div class="card-header stack">
        <TextFilter name="prefix" label="Keys that start with…" />
      </div>
      <div class="state-tree">
        {mayList(prefix) ? (
          <Level key={`${prefix} ${param('cursor')}`} prefix={prefix} after={param('cursor')} isTop />
        ) : (
          <AllowedKeys typed={prefix} />
        )}
      </div>
      <Pager next={undefined} />
    </section>
  );
}

function Level({ prefix, after = '', isTop }: { prefix: string; after?: string; isTop?: boolean }) {
  const latest = useLoad([prefix, after], (signal) => listLevel(prefix, after, signal));
  const level = useSteady(latest, latest.data?.paths.join());
  const none = prefix
    ? `No key starts with \`${prefix}\`.`
    : 'No keys yet. Write one with `orc state set KEY VALUE`, or from a `state` step.';
  return (
    <Loaded query={level}>
      {({ paths, hasMore }) => (
        <ul>
          {paths.map((path) => (
            <Row key={path} path={path} name={isTop ? path : path.slice(prefix.length)} />
          ))}
          {hasMore && (
            <li data-row>
              <a href={linkHere({ prefix, cursor: paths.at(-1) })}>More keys…</a>
            </li>
          )}
          {paths.length === 0 && (
            <li class="empty">
              <Prose text={none} />
            </li>
          )}
        </ul>
      )}
    </Loaded>
  );
}

function Row({ path, name }: { path: string; name: string }) {
  // A link that names only a key opens the folders around it.
  const open = param('open') ? param('open').split(',') : foldersOf(param('key'));
  const listed = (folders: string[]) => folders.filter((folder) => folder.endsWith('.')).join(',') || 'none';
  if (!path.endsWith('.')) {
    const href = linkHere({ key: path, open: listed(open), from: '', to: '' });
    return (
      <li data-row>
        <a class="mono" href={href} aria-current={path === param('key') || undefined}>
          {name}
        </a>
      </li>
    );
  }
  const isOpen = open.includes(path);
  const toggled = isOpen ? open.filter((folder) => folder !== path) : [...open, path];
  const toggle = (event: MouseEvent) => {
    // Opening a folder is not worth an entry in the history.
    event.preventDefault();
    setParams({ open: listed(toggled) });
  };
  return (
    <li>
      <div data-row>
        <a class="mono" href={linkHere({ open: listed(toggled) })} aria-expanded={isOpen} onClick={toggle}>
          {name}
        </a>
      </div>
      {isOpen && <Level prefix={path} />}
    </li>
  );
}

/** What a limited token can reach: the prefixes that it may list, and single keys. */
function AllowedKeys({ typed }: { typed: string }) {
  const patterns = identity.value?.keys ?? [];
  const roots = new Set(patterns.map((pattern) => pattern.replace(/\*.*/, '')).filter(mayList));
  const isSingleKey = (key: string) => /^[^*]*[^*.]$/.test(key) && may('read', { key }) && !mayList(key);
  const keys = new Set([typed, ...patterns].filter(isSingleKey));
  const matches = (path: string) => path.startsWith(typed);
  return (
    <>
      {[...roots].filter(matches).map((root) => (
        <Level key={root} prefix={root} isTop />
      ))}
      <ul>
        {[...keys].filter(matches).map((key) => (
          <Row key={key} path={key} name={key} />
        ))}
      </ul>
      <p class="hint card-body">
        <Prose text={`Your token is limited to \`${patterns.join('`, `')}\`.`} /> If a key is not listed, type
        its whole name.
      </p>
    </>
  );
}
