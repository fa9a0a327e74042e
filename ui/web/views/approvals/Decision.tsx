// The dialog that approves, rejects or answers.

import { useState } from 'preact/hooks';
import { hasCode } from '../../api/answers';
import { api } from '../../api/client';
import { clusterNow } from '../../api/clock';
import { signInAtProvider } from '../../api/provider';
import { identity } from '../../api/session';
import type { Api } from '../../api/types';
import { remembered } from '../../app/preferences';
import { Json } from '../../kit/Code';
import { FormDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast } from '../../kit/Toasts';
import { InputFields, readForm, schemaForm } from '../forms/InputFields';
import { ItemName } from './ItemName';
import { requestOf, type Verdict } from './request';

/** The cluster refuses an older sign-in. The dialog says so before the person has typed an answer. */
const SIGN_IN_AGE_MAX_MS = 3_600_000;

const lastName = remembered('approver', '');

interface Props {
  approval: Api<'ApprovalView'>;
  verdict: Verdict;
  /** The digest of the subject that the page showed when the dialog opened. */
  digest?: string;
}

export function Decision(props: Props) {
  const signedInAt = identity.value?.signedInAt;
  const [isStale] = useState(signedInAt && clusterNow() - Date.parse(signedInAt) > SIGN_IN_AGE_MAX_MS);
  if (!isStale) return <DecisionForm {...props} />;
  return (
    <FormDialog title="Sign in again" submit="Sign in again" onSubmit={() => signInAtProvider()}>
      <p>
        A decision needs a sign-in of the last hour, which confirms your rights. You then return to this page.
      </p>
    </FormDialog>
  );
}

function DecisionForm({ approval, verdict, digest }: Props) {
  const [isStale, setStale] = useState(false);
  const { prompt, schema, options, isQuestion, wording } = requestOf(approval);
  const [action, result] = wording[verdict];
  const form = verdict === 'approve' && schema !== undefined ? schemaForm(schema) : undefined;
  const decide = async (value: (name: string) => string, data: FormData) => {
    const by = value('by').trim() || undefined;
    const decided = await api
      .post(`/approvals/{id}/${verdict}`, {
        path: { id: approval.id },
        body: {
          by,
          digest,
          comment: value('comment').trim() || undefined,
          data: form && readForm(form, data),
        },
      })
      .catch((error) => {
        setStale(hasCode(error, 'SIGN_IN_STALE'));
        return dropHintAboutForm(error);
      });
    lastName.value = by ?? '';
    toast(`${result} by ${decided.by}`);
    // The closing dialog returns the focus to a button that is about to disappear.
    setTimeout(() => document.querySelector('main')?.focus({ preventScroll: true }));
  };
  return (
    <FormDialog
      title={`${action} “${approval.workflow}: ${approval.stepName}”`}
      submit={isStale ? 'Sign in again' : action}
      danger={verdict === 'reject'}
      onSubmit={isStale ? () => signInAtProvider() : decide}
    >
      <p class="approval-prompt">
        <ItemName runId={approval.runId} />
        {prompt}
      </p>
      {form && <InputFields form={form} label="Data" />}
      {form && !form.fields && <Json label="the schema of the data" value={schema} />}
      {identity.value?.mode !== 'on' && <NameField approvers={approval.approvers} />}
      {isQuestion && verdict === 'approve' && !form ? (
        <AnswerField options={options} />
      ) : (
        <Field label="Comment">
          <textarea name="comment" rows={2} />
        </Field>
      )}
    </FormDialog>
  );
}

/** The hint says how to get the form from the API, and this dialog already shows it. */
function dropHintAboutForm(error: unknown): never {
  if (hasCode(error, 'VALIDATION_FAILED')) error.problem.hint = undefined;
  throw error;
}

function AnswerField({ options }: { options: string[] }) {
  const [text, setText] = useState('');
  return (
    <>
      {options.length > 0 && (
        <div class="row">
          {options.map((option) => (
            <button key={option} type="button" class="button approval-option" onClick={() => setText(option)}>
              {option}
            </button>
          ))}
        </div>
      )}
      <Field label="Your answer">
        <textarea
          name="comment"
          rows={3}
          required
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </Field>
    </>
  );
}

function NameField({ approvers }: { approvers: string[] }) {
  const name = identity.value?.name ?? lastName.peek();
  return (
    <Field label="Your name" hint="Access is open, so the cluster records this name without proof.">
      {approvers.length === 0 ? (
        <input name="by" defaultValue={name} placeholder="anonymous" />
      ) : (
        <select name="by" required>
          <option value="">Choose…</option>
          {approvers.map((approver) => (
            <option key={approver} value={approver} selected={approver === name}>
              {approver}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}
