import { useLive } from '../../api/live';
import { identity, may } from '../../api/session';
import { link, linkHere, navigate, param } from '../../app/location';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { PageHeader } from '../../kit/Layout';
import { EditKey } from './EditKey';
import { KeyDetails } from './KeyDetails';
import { KeyTree } from './KeyTree';
import { Snapshots } from './Snapshots';
import { openCreateSnapshot } from './snapshot-actions';
import './state.css';

export function State() {
  // A token that is limited to keys can read neither events nor snapshots.
  const readsAll = may('read');
  useLive(readsAll ? { types: 'state.*,snapshot.*' } : undefined);
  const showsSnapshots = readsAll && param('tab') === 'snapshots';
  return (
    <>
      <PageHeader title="State">
        {showsSnapshots ? (
          <Button id="new-snapshot" need="operate" kind="primary" onClick={openCreateSnapshot}>
            New snapshot
          </Button>
        ) : (
          <Button
            id="new-key"
            need="write"
            scope={{ key: identity.value?.keys?.[0] }}
            kind="primary"
            onClick={openNewKey}
          >
            New key
          </Button>
        )}
      </PageHeader>
      {readsAll && (
        // Unlike `Tabs`, these links drop the other parameters: a cursor or a version fits only its own tab.
        <nav class="tabs" aria-label="State">
          <a href={link(['state'])} aria-current={showsSnapshots ? undefined : 'page'}>
            Keys
          </a>
          <a href={link(['state'], { tab: 'snapshots' })} aria-current={showsSnapshots ? 'page' : undefined}>
            Snapshots
          </a>
        </nav>
      )}
      {showsSnapshots ? <Snapshots /> : <Keys />}
    </>
  );
}

function Keys() {
  const key = param('key');
  return (
    <div class={`split state-split ${may('read', { key }) && key ? 'state-selected' : ''}`}>
      <KeyTree />
      {key ? (
        <KeyDetails key={key} name={key} />
      ) : (
        <p class="card empty state-invitation">Select a key to see its value and its versions.</p>
      )}
    </div>
  );
}

function openNewKey(): void {
  const select = (key: string) => navigate(linkHere({ key, open: '', from: '', to: '' }));
  openDialog(<EditKey name={param('prefix')} onCreated={select} />);
}
