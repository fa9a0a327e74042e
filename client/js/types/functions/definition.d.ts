import type { Duration, RetryPolicy, StepDefinition, WorkflowDefinition } from '../client/wire.js';
import type { TaskHandler } from '../worker/attempt.js';
import type { FunctionBody } from './flow.js';
export type FunctionOptions = {
    /**
     * The steps that `flow.call` can run, as in a workflow file.
     */
    calls?: Record<string, StepDefinition>;
    /**
     * How long a cancelled function may clean up with further steps. Default: `30s`.
     */
    cancelGrace?: Duration;
    /**
     * The time limit from one recorded entry to the next. Waits do not count.
     */
    timeout?: Duration;
    /**
     * For errors outside steps, and for lost attempts.
     */
    retry?: number | RetryPolicy;
    /**
     * Labels that the worker must have.
     */
    labels?: Record<string, string>;
    /**
     * Further fields of the step.
     */
    step?: StepDefinition;
    /**
     * Further fields of the workflow, such as `budget` or `triggers`.
     */
    workflow?: Record<string, unknown>;
};
export type DurableFunction<Input = any, Output = any> = {
    /**
     * Of the workflow and of its action.
     */
    name: string;
    body: FunctionBody<Input, Output>;
    /**
     * For `workflows.apply` and `runs.start`.
     */
    definition: WorkflowDefinition;
    /**
     * For `worker.task` and `registerTask`.
     */
    handler: TaskHandler<Input>;
};
/**
 * @template [Input=any]
 * @template [Output=any]
 * @param {string} name
 * @param {FunctionBody<Input, Output>} body Gets the inputs of the run, and returns its outputs.
 * @param {FunctionOptions} [options]
 * @returns {DurableFunction<Input, Output>}
 */
export declare function defineFunction<Input = any, Output = any>(name: string, body: FunctionBody<Input, Output>, options?: FunctionOptions): DurableFunction<Input, Output>;
