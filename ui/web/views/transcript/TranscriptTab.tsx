// The work of a run's agents: one card for each stored transcript, oldest first.

import { useRef, useState } from 'preact/hooks';
import { allPages } from '../../api/answers';
import { readLines } from '../../api/artifacts';
import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { linkHere, param } from '../../app/location';
import { count, visible } from '../../format/text';
import { SelectFilter } from '../../kit/Field';
import { Card } from '../../kit/Layout';
import { Loaded, Prose } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { ClockTime } from '../../kit/Time';
import { withoutColours } from '../logs/ansi';
import { RunLink } from '../run/RunLink';
import type { Report } from '../run/steps';
import { attemptOf, type Entry, entriesOf, headingOf } from './entries';
import './transcript.css';

const ACTIVE_EVERY_MS = 5000;
const CARDS_AT_ONCE = 10;
const ENTRIES_AT_ONCE = 500;
const FOLDED = { lines: 8, characters: 1500 };

export function TranscriptTab({ run: { id, endedAt } }: { run: Report }) {
  const load = async (signal: AbortSignal) => {
    const files = await allPages((query) => api.get('/runs/{id}/artifacts', { path: { id }, query, signal }));
    // A name ends with the fencing token. Unlike the time of the upload, it stays the same while the agent works.
    const tokenOf = ({ name }: Api<'Artifact'>) => Number(name.split('.').at(-1));
    return files.filter(({ name }) => attemptOf(name)).sort((a, b) => tokenOf(a) - tokenOf(b));
  };
  const query = useLoad([id], load, endedAt ? {} : { everyMs: ACTIVE_EVERY_MS });
  return <Loaded query={query}>{(files) => <Transcripts runId={id} files={files} />}</Loaded>;
}

function Transcripts({ runId, files }: { runId: string; files: Api<'Artifact'>[] }) {
  if (files.length === 0) {
    return (
      <p class="empty">
        <Prose text="No transcripts. A step with `agent` stores one while it works." />
      </p>
    );
  }
  const steps = [...new Set(files.map(({ step }) => step))].map((step) => [step, step] as const);
  const chosen = files.filter(({ step }) => [step, ''].includes(param('agent')));
  const shown = Number(param('transcripts')) || CARDS_AT_ONCE;
  return (
    <>
      {(steps.length > 1 || param('agent')) && (
        <div class="row">
          <SelectFilter name="agent" label="Step of the agent" any="All steps" options={steps} />
        </div>
      )}
      {chosen.slice(0, shown).map((file) => (
        <Card
          key={file.name}
          title={headingOf(file, files)}
          actions={file.runId !== runId && <RunLink id={file.runId} />}
          flush
        >
          <Transcript id={file.id} />
        </Card>
      ))}
      {chosen.length > shown && (
        <a href={linkHere({ transcripts: shown + CARDS_AT_ONCE })}>
          Show more of the remaining {count(chosen.length - shown)} transcripts
        </a>
      )}
    </>
  );
}

function Transcript({ id }: { id: string }) {
  const [shown, setShown] = useState(ENTRIES_AT_ONCE);
  const load = async (signal: AbortSignal) => entriesOf(await readLines(id, signal));
  const { data, error } = useLoad([id], load, { everyMs: Infinity });
  // Each upload has a new id. The earlier entries stay in place while it loads.
  const newest = useRef(data);
  newest.current = data ?? newest.current;
  return (
    <Loaded query={{ data: newest.current, error }}>
      {(entries) => (
        <ol class="transcript list" data-testid="transcript">
          {entries.slice(0, shown).map((entry, index) => (
            <EntryView key={index} {...entry} />
          ))}
          {entries.length > shown && (
            <li>
              <button type="button" class="link" onClick={() => setShown(shown + ENTRIES_AT_ONCE)}>
                Show more of the remaining {count(entries.length - shown)} entries
              </button>
            </li>
          )}
        </ol>
      )}
    </Loaded>
  );
}

function EntryView({ type, at, label, text, isOfSubagent, output, failure }: Entry) {
  return (
    <li data-type={type}>
      <div>
        <strong>{label}</strong>
        {isOfSubagent && <p class="hint">in a subagent</p>}
      </div>
      <div class="stack">
        {text && <Folded class={type === 'toolCall' || type === 'check' ? 'mono' : ''} text={text} />}
        {output?.trim() && <Folded class="transcript-output mono" text={output} />}
      </div>
      <div class="row end">
        {failure ? (
          <Status status="failed" label={failure} />
        ) : (
          type === 'check' && <Status status="ok" label="Passed" />
        )}
        {at && <ClockTime at={at} />}
      </div>
    </li>
  );
}

function Folded(props: { class: string; text: string }) {
  const [isWhole, setWhole] = useState(false);
  const text = withoutColours(props.text).replaceAll('\r\n', '\n').trimEnd();
  const start = text.slice(0, FOLDED.characters).split('\n', FOLDED.lines).join('\n');
  return (
    <div class={props.class}>
      <p>{visible(isWhole ? text : start)}</p>
      {start !== text && (
        <button type="button" class="link" aria-expanded={isWhole} onClick={() => setWhole(!isWhole)}>
          {isWhole ? 'Show less' : `Show ${count(text.length - start.length)} more characters`}
        </button>
      )}
    </div>
  );
}
