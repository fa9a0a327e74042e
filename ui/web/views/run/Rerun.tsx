// Repeats a run, from its beginning or from a step, with the same or other inputs.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { api } from '../../api/client';
import { isSame } from '../../api/json';
import { useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { link, navigate } from '../../app/location';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field, JsonField, jsonValue } from '../../kit/Field';
import { Loaded } from '../../kit/Notice';
import { toast } from '../../kit/Toasts';
import { changedInputs } from '../forms/form';
import { InputFields, inputsForm, readForm } from '../forms/InputFields';
import { scopeOf } from '../runs/permissions';
import { offeringForce, whyRollback } from './force';
import { firstFailedStep, outermost, type Report, type Step } from './steps';

interface Props {
  run: Report;
  steps: Step[];
  /** The top-level step that the dialog suggests. */
  from?: string;
  /** The position of the item of that step that the dialog suggests. */
  item?: string;
}

const ONCE = { everyMs: Infinity };

/** Without `from`, the dialog suggests the failed step, or else the first one. */
export function RerunButton({ id, children, ...props }: Props & { id: string; children: ComponentChildren }) {
  const { run, steps } = props;
  const open = () => {
    const from = props.from ?? outermost((firstFailedStep(run, steps) ?? steps[0])?.id ?? '');
    openDialog(<RerunDialog {...props} from={from} />);
  };
  return (
    <Button id={id} need="write" scope={scopeOf(run)} unavailable={whyNotRepeatable(run)} onClick={open}>
      {children}
    </Button>
  );
}

export function whyNotRepeatable(run: Report): string | false {
  if (run.parent) return 'this run is a part of another one: repeat its parent';
  return !run.endedAt && 'only an ended run can be repeated: wait for its end, or cancel it';
}

export function showStarted({ runId, deduplicated }: Api<'RunStarted'>): void {
  navigate(link(['runs', runId]));
  toast(deduplicated ? 'An equal run is already active, so none was started' : 'Started a new run');
}

export function RerunDialog({ run, steps, from: suggested = '', item }: Props) {
  const path = { id: run.id };
  const [from, setFrom] = useState(suggested);
  const step = steps.find(({ id }) => id === from);
  // A limited token may not combine reused results with other inputs. A commit's run cannot be edited.
  const mayEdit = !run.git && (!step || may('write'));
  const definition = useQuery('/runs/{id}/definition', { path }, ONCE);
  const hasConfig = mayEdit && step?.type === 'task';
  const report = useQuery('/runs/{id}/steps/{step}', hasConfig && { path: { ...path, step: from } }, ONCE);
  const form = mayEdit && definition.data && inputsForm(definition.data, run.inputs);

  const start = async (value: (name: string) => string, data: FormData) => {
    const stepInput = jsonValue('The input of the step', value('stepInput'));
    const body = {
      fromStep: value('item') ? `${from}[${value('item')}]` : from || undefined,
      inputs: form ? changedInputs(form, run.inputs, readForm(form, data)) : undefined,
      // Sending it back unchanged would freeze its expressions, and drop its secrets.
      stepInput: isSame(stepInput, report.data?.input) ? undefined : stepInput,
    };
    await offeringForce(
      run,
      async (query) => showStarted(await api.post('/runs/{id}/rerun', { path, query, body })),
      await whyRollback(run, step ? steps.slice(steps.indexOf(step)) : steps),
    );
  };
  return (
    <FormDialog title="Rerun" submit="Start a new run" onSubmit={start}>
      <Field
        label="Start from"
        hint="The new run reuses the results before this point. This run stays as it is."
      >
        <select value={from} onChange={(event) => setFrom(event.currentTarget.value)}>
          <option value="">The beginning</option>
          {run.steps.map(({ id, name }) => (
            <option key={id} value={id}>
              {name}
            </option>
          ))}
        </select>
      </Field>
      {step?.items && (
        <Field label="Only this item (optional)" hint="Its position, counted from 0.">
          <input
            key={from}
            defaultValue={from === suggested ? item : undefined}
            name="item"
            type="number"
            min={0}
            max={step.items.total - 1}
          />
        </Field>
      )}
      <Loaded query={definition}>{() => form && <InputFields form={form} />}</Loaded>
      {hasConfig && (
        <Loaded key={from} query={report}>
          {({ input }) => (
            <details class="run-step-input">
              <summary>Change the input of this step</summary>
              <JsonField
                label="Input of the step"
                name="stepInput"
                value={input}
                hint="If you change it, the worker receives exactly this. Secrets appear as null: write their expressions again."
              />
            </details>
          )}
        </Loaded>
      )}
    </FormDialog>
  );
}
