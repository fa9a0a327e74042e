// Makes a function a handler, and a workflow of one step.

import { usage } from '../errors.js';
import { withFlow } from './handler.js';

/** @import { Duration, RetryPolicy, StepDefinition, WorkflowDefinition } from '../client/wire.js' */
/** @import { TaskHandler } from '../worker/attempt.js' */
/** @import { FunctionBody } from './flow.js' */

/**
 * @typedef {object} FunctionOptions
 * @property {Record<string, StepDefinition>} [calls] The steps that `flow.call` can run, as in a workflow file.
 * @property {Duration} [cancelGrace] How long a cancelled function may clean up with further steps. Default: `30s`.
 * @property {Duration} [timeout] The time limit from one recorded entry to the next. Waits do not count.
 * @property {number | RetryPolicy} [retry] For errors outside steps, and for lost attempts.
 * @property {Record<string, string>} [labels] Labels that the worker must have.
 * @property {StepDefinition} [step] Further fields of the step.
 * @property {Record<string, unknown>} [workflow] Further fields of the workflow, such as `budget` or `triggers`.
 */

/**
 * @template [Input=any]
 * @template [Output=any]
 * @typedef {object} DurableFunction
 * @property {string} name Of the workflow and of its action.
 * @property {FunctionBody<Input, Output>} body
 * @property {WorkflowDefinition} definition For `workflows.apply` and `runs.start`.
 * @property {TaskHandler<Input>} handler For `worker.task` and `registerTask`.
 */

const STEP_FIELDS = ['calls', 'timeout', 'retry', 'labels'];

/**
 * @template [Input=any]
 * @template [Output=any]
 * @param {string} name
 * @param {FunctionBody<Input, Output>} body Gets the inputs of the run, and returns its outputs.
 * @param {FunctionOptions} [options]
 * @returns {DurableFunction<Input, Output>}
 */
export function defineFunction(name, body, options = {}) {
  if (typeof name !== 'string' || name === '' || typeof body !== 'function')
    throw usage('a function needs a name and a body, as in (name, async (input, flow) => …)');
  const { workflow, step, cancelGrace = '30s', ...fields } = options;
  const unknown = Object.keys(fields).find((field) => !STEP_FIELDS.includes(field));
  if (unknown)
    throw usage(`the function ${name} has no option \`${unknown}\`: put it into \`workflow\` or \`step\``);
  // biome-ignore lint/suspicious/noTemplateCurlyInString: an expression of the cluster
  const main = { id: 'main', action: name, with: '${{ inputs }}', ...fields, cancelGrace, ...step };
  return {
    name,
    body,
    definition: { name, ...workflow, steps: [main] },
    handler: (_task, context) => withFlow(context, body),
  };
}
