// Edits a definition, has the cluster check it, and stores it unless another change came first.

import { signal } from '@preact/signals';
import { useEffect, useRef, useState } from 'preact/hooks';
import { hasCode } from '../../api/answers';
import { api } from '../../api/client';
import type { Query } from '../../api/query';
import type { Api } from '../../api/types';
import { link, navigate } from '../../app/location';
import { capitalized } from '../../format/text';
import { Button } from '../../kit/Button';
import { Card } from '../../kit/Layout';
import { Loaded, Notice, Prose } from '../../kit/Notice';
import { toast } from '../../kit/Toasts';
import { useYaml } from './Definition';
import { SourceArea, selectLine } from './SourceArea';
import { StepGraph } from './StepGraph';
import { Changes } from './Versions';

const TYPING_PAUSE_MS = 400;
const YAML = { 'content-type': 'application/yaml' };

const EXAMPLE = `name: Hello
inputs:
  who: { type: string, default: world }
steps:
  - id: greet
    action: echo
    with: { text: "Hello, \${{ inputs.who }}!" }
`;

interface Draft {
  text: string;
  /** The version that the text was changed from. Absent for a new workflow. */
  base?: number;
}

type Validation = Query<Api<'ValidationReport'>> & { text?: string };

/** The changes that are not stored yet, by workflow. They outlast a visit to another view. */
const drafts = signal<ReadonlyMap<string, Draft | undefined>>(new Map());
addEventListener('beforeunload', (event) => {
  if ([...drafts.value.values()].some(Boolean)) event.preventDefault();
});

/** Without a workflow, it creates one. */
export function Editor({ workflow }: { workflow?: Api<'WorkflowView'> }) {
  return workflow ? <StoredEditor {...workflow} /> : <DraftEditor name="" original={EXAMPLE} />;
}

function StoredEditor({ name, version }: Api<'WorkflowView'>) {
  const query = useYaml(name, drafts.value.get(name)?.base ?? version);
  return (
    <Loaded query={query}>{(yaml) => <DraftEditor name={name} latest={version} original={yaml} />}</Loaded>
  );
}

function DraftEditor({ name, latest, original }: { name: string; latest?: number; original: string }) {
  const area = useRef<HTMLTextAreaElement>(null);
  const draft = drafts.value.get(name);
  const { text, base } = draft ?? { text: original, base: latest };
  const setDraft = (changed?: Draft) => {
    drafts.value = new Map(drafts.value).set(name, changed);
  };
  const validation = useValidation(text);
  const report = validation.data;
  // Storing ends the draft, so text typed meanwhile would be lost.
  const [isStoring, setStoring] = useState(false);
  const save = async () => {
    setStoring(true);
    const stored = await store(name, { text, base }).finally(() => setStoring(false));
    setDraft();
    toast(stored.created ? `Stored version ${stored.version} of ${stored.name}` : 'Nothing has changed');
    navigate(link(['workflows', stored.name], { tab: name && 'versions' }));
  };
  const discard = () => {
    setDraft();
    toast('Discarded your changes', async () => setDraft(draft));
  };
  const obstacle =
    (base !== latest && 'merge the newer version first') ||
    (base !== undefined && !draft && 'there are no changes') ||
    (validation.text === text && report?.valid === false && 'correct the errors first');
  const actions = (
    <>
      <Button id="discard-draft" unavailable={!draft && 'there are no changes'} onClick={discard}>
        Discard
      </Button>
      <Button id="store-workflow" kind="primary" unavailable={obstacle} onClick={save}>
        {name ? 'Store a new version' : 'Store'}
      </Button>
    </>
  );
  return (
    <>
      {base && latest && base !== latest && (
        <>
          <Notice tone="warn">
            Version {latest} was stored while you were editing. Copy its changes into your text, or they will
            be lost.{' '}
            <Button id="confirm-merge" onClick={() => setDraft({ text, base: latest })}>
              My text replaces version {latest}
            </Button>
          </Notice>
          <Changes name={name} from={base} to={latest} />
        </>
      )}
      <div class="columns workflow-editor">
        <Card title={base ? `Based on version ${base}` : 'Definition'} actions={actions}>
          <SourceArea
            area={area}
            text={text}
            readOnly={isStoring}
            errorLines={report?.errors.map(({ line }) => line) ?? []}
            onInput={(typed) => setDraft(typed === original ? undefined : { text: typed, base })}
          />
          <p class="hint">YAML or JSON. The cluster sorts the fields and does not keep comments.</p>
        </Card>
        <Card title="Check">
          <Loaded query={validation}>
            {(loaded) => <Findings report={loaded} onLine={(line) => selectLine(area.current, line)} />}
          </Loaded>
        </Card>
      </div>
    </>
  );
}

/** The report on the latest text that was checked. It stays while a person types. */
function useValidation(text: string): Validation {
  const [query, setQuery] = useState<Validation>({});
  useEffect(() => {
    const closing = new AbortController();
    const check = () =>
      api.post('/workflows/validate', { text, headers: YAML, signal: closing.signal }).then(
        (data) => setQuery({ data, text }),
        (error) => closing.signal.aborted || setQuery({ error }),
      );
    const timer = setTimeout(check, TYPING_PAUSE_MS);
    return () => {
      clearTimeout(timer);
      closing.abort();
    };
  }, [text]);
  return query;
}

async function store(name: string, { text, base }: Draft): Promise<Api<'WorkflowApplied'>> {
  try {
    if (!base) return await api.post('/workflows', { text, headers: { ...YAML, 'if-none-match': '*' } });
    const headers = { ...YAML, 'if-match': `"${base}"` };
    return await api.put('/workflows/{name}', { path: { name }, text, headers });
  } catch (error) {
    if (!hasCode(error, 'VERSION_CONFLICT')) throw error;
    throw new Error(
      base
        ? `nothing was stored, because version ${base} is no longer the latest. Your text is kept`
        : 'a workflow with this id exists. Edit that workflow, or give this one another `name` or `id`',
    );
  }
}

function Findings({ report, onLine }: { report: Api<'ValidationReport'>; onLine: (line: number) => void }) {
  return (
    <>
      {report.valid && <Notice tone="ok">The definition is valid.</Notice>}
      {report.errors.map(({ line, pointer, detail }) => (
        <Notice key={pointer + detail} tone="fail">
          {line && (
            <button type="button" class="link" onClick={() => onLine(line)}>
              Line {line}
            </button>
          )}
          <p>
            <Prose text={capitalized(detail)} />
          </p>
        </Notice>
      ))}
      {report.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          <Prose text={warning} />
        </Notice>
      ))}
      {report.graph && <StepGraph steps={report.graph} />}
    </>
  );
}
