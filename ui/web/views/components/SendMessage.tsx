import { api } from '../../api/client';
import type { Api } from '../../api/types';
import { counted, duration } from '../../format/text';
import { Json } from '../../kit/Code';
import { Dialog, FormDialog, openDialog } from '../../kit/Dialog';
import { Field, JsonField, jsonValue } from '../../kit/Field';
import { Failure } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { toast } from '../../kit/Toasts';
import type { Component } from './component';

/** Shorter than the silence after which the page gives up on a node. */
const REPLY_TIMEOUT_MS = 8000;

/** Sends a message to one component, or to all. */
export function openSend(component?: Component): void {
  const submit = (value: (name: string) => string) =>
    send(component?.id, {
      type: value('type').trim(),
      payload: jsonValue('The payload', value('payload')),
      durable: value('durable') !== '',
    });
  const title = component ? `Send a message to ${component.id}` : 'Broadcast a message';
  const hint = `The client libraries answer ping with its payload. A reply may take ${REPLY_TIMEOUT_MS / 1000} s.`;
  openDialog(
    <FormDialog title={title} submit="Send" onSubmit={submit}>
      <Field label="Type" hint={hint}>
        <input name="type" defaultValue="ping" autocapitalize="none" required />
      </Field>
      <JsonField label="Payload" name="payload" hint="Any JSON value." />
      <label class="row">
        <input type="checkbox" name="durable" defaultChecked={component && !component.node} />
        Durable: queue it until it is acknowledged, without a reply
      </label>
    </FormDialog>,
  );
}

async function send(id: string | undefined, body: Api<'SendMessage'>): Promise<void> {
  const [request, startedAt] = [{ body, query: { timeout: REPLY_TIMEOUT_MS } }, performance.now()];
  const answer = id
    ? await api.post('/components/{id}/messages', { ...request, path: { id } })
    : await api.post('/components/broadcast', request);
  if ('messageId' in answer) return toast(`Queued the message for ${id}`);
  if ('messages' in answer)
    return toast(`Queued the message for ${counted(answer.messages.length, 'component')}`);
  const replies = 'responses' in answer ? answer.responses : [answer];
  openDialog(<Replies replies={replies} elapsedMs={performance.now() - startedAt} />);
}

function Replies({ replies, elapsedMs }: { replies: Api<'MessageReply'>[]; elapsedMs: number }) {
  const errorCount = replies.filter(({ error }) => error).length;
  const result = `${counted(replies.length - errorCount, 'reply', 'replies')} and ${counted(errorCount, 'error')}`;
  return (
    <Dialog title={replies.length === 1 ? 'Reply' : 'Replies'}>
      <div class="stack">
        <p class="muted">
          {replies.length > 0 ? `${result} in ${duration(elapsedMs)}` : 'No component is connected.'}
        </p>
        <ul class="list">
          {replies.map(({ componentId, error, payload }) => (
            <li key={componentId} class="stack">
              <div class="row">
                <Status status={error ? 'failed' : 'ok'} label={error ? 'Error' : 'Replied'} />
                <strong>{componentId}</strong>
              </div>
              {error ? <Failure error={error} /> : <Json label={`Reply of ${componentId}`} value={payload} />}
            </li>
          ))}
        </ul>
      </div>
    </Dialog>
  );
}
