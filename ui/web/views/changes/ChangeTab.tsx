// The change that an agent of the run has made. The parameter `change` selects an earlier one.

import { allPages } from '../../api/answers';
import { isChange, readLines } from '../../api/artifacts';
import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { counted } from '../../format/text';
import { SelectFilter } from '../../kit/Field';
import { Card, Facts } from '../../kit/Layout';
import { Loaded, Prose } from '../../kit/Notice';
import { Time } from '../../kit/Time';
import { LineCounts, PatchView } from '../diff/PatchView';
import { filesOf } from '../diff/patch';
import type { Report } from '../run/steps';

type Artifact = Api<'Artifact'>;

const ACTIVE_EVERY_MS = 5000;

export function ChangeTab({ run: { id, endedAt } }: { run: Report }) {
  const load = async (signal: AbortSignal) => {
    const files = await allPages((query) => api.get('/runs/{id}/artifacts', { path: { id }, query, signal }));
    return files.filter(isChange);
  };
  const query = useLoad([id], load, endedAt ? {} : { everyMs: ACTIVE_EVERY_MS });
  return <Loaded query={query}>{(changes) => <Changes changes={changes} />}</Loaded>;
}

/** `changes` has the oldest first. */
function Changes({ changes }: { changes: Artifact[] }) {
  if (changes.length === 0) {
    return (
      <p class="empty">
        <Prose text="No change. An agent with `change` stores one when it has finished." />
      </p>
    );
  }
  const chosen = param('change');
  const change = chosen ? changes.find(({ id }) => id === chosen) : changes.at(-1);
  const options = changes.map((one) => [one.id, nameOf(one, changes)] as const);
  return (
    <>
      {(changes.length > 1 || chosen) && (
        <div class="row">
          <SelectFilter name="change" label="Change to show" any="Newest change" options={options} />
          <span class="hint">A later round includes the edits of earlier ones.</span>
        </div>
      )}
      {change ? (
        <Card title={nameOf(change, changes)}>
          {change.expired ? (
            <p class="empty">
              <Prose text="This change was deleted because it is older than `artifacts.age`." />
            </p>
          ) : (
            <Change key={change.id} change={change} />
          )}
        </Card>
      ) : (
        <p class="empty">The run no longer has this change. Pick another one from the list.</p>
      )}
    </>
  );
}

/** All rounds of a step have the same path. */
function nameOf(change: Artifact, all: Artifact[]): string {
  const own = all.filter(({ step }) => step === change.step);
  return own.length > 1 ? `${change.step} (${own.indexOf(change) + 1} of ${own.length})` : change.step;
}

function Change({ change: { id, createdAt } }: { change: Artifact }) {
  // The element is made once, because the run is refreshed every few seconds and a diff is large.
  const load = async (signal: AbortSignal) => {
    const files = filesOf(await readLines(id, signal));
    const size = (
      <>
        {counted(files.length, 'file')} <LineCounts files={files} />
      </>
    );
    return (
      <>
        <Facts inline facts={{ Change: size, Stored: <Time at={createdAt} /> }} />
        <PatchView files={files} />
      </>
    );
  };
  return <Loaded query={useLoad([id], load, { everyMs: Infinity })}>{(element) => element}</Loaded>;
}
