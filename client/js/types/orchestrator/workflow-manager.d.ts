import { Emitter } from './emitter.js';
import type { WaitOptions } from '../client/polling.js';
import type { StartOptions } from '../client/runs.js';
import type { CallOptions } from '../client/transport.js';
import type { WorkflowDefinition } from '../client/wire.js';
import type { OrcError } from '../errors.js';
import type { OrchestratorConfig } from './config.js';
import type { Connection } from './connection.js';
import type { WorkflowStateName, WorkflowStatus } from './views.js';
export type WorkflowOptions = StartOptions & CallOptions & {
    autoStart?: true;
};
export type WorkflowSummary = {
    id: string;
    name: string;
    state: WorkflowStateName;
    conclusion?: string;
    result?: any;
};
export type WorkflowEvent = {
    workflowId: string;
    workflow: WorkflowSummary;
};
export type StepEvent = {
    workflowId: string;
    stepIndex: number;
    step: {
        id: string;
    };
};
export type WorkflowEvents = {
    workflowCreated: {
        workflowId: string;
        definition: {
            name: string;
        } & Partial<WorkflowDefinition>;
    };
    workflowStarted: WorkflowEvent;
    workflowPaused: WorkflowEvent;
    workflowResumed: WorkflowEvent;
    workflowCompleted: WorkflowEvent;
    workflowCancelled: WorkflowEvent;
    workflowFailed: WorkflowEvent & {
        error: OrcError;
    };
    stepStarted: StepEvent;
    stepCompleted: StepEvent & {
        result: any;
    };
    stepFailed: StepEvent & {
        error: OrcError;
    };
};
/**
 * Starts and controls workflows. The id of a workflow is the id of its run in the cluster.
 * @extends {Emitter<WorkflowEvents>}
 */
export declare class WorkflowManager extends Emitter<WorkflowEvents> {
    #private;
    /**
     * @param {Connection} connection
     * @param {Emitter<any>} parent
     */
    constructor(connection: Connection, parent: Emitter<any>);
    /**
     * Starts a workflow. Its events follow after this call has resolved.
     * @param {WorkflowDefinition | string} definition A definition, or the name of a stored workflow.
     * @param {WorkflowOptions} [options]
     * @returns {Promise<string>} The id of the workflow.
     */
    createWorkflow(definition: WorkflowDefinition | string, { autoStart, ...options }?: WorkflowOptions): Promise<string>;
    /**
     * Only checks that the workflow exists, because it has started by itself.
     * @param {string} id
     */
    startWorkflow(id: string): Promise<void>;
    /** @param {string} id */
    pauseWorkflow(id: string): Promise<void>;
    /** @param {string} id */
    resumeWorkflow(id: string): Promise<void>;
    /**
     * @param {string} id
     * @param {string} [reason]
     */
    cancelWorkflow(id: string, reason?: string): Promise<void>;
    /**
     * Continues a failed workflow from its failed steps.
     * @param {string} id
     * @returns {Promise<string>} The id of the new workflow.
     */
    retryWorkflow(id: string): Promise<string>;
    /**
     * @param {string} id
     * @returns {Promise<WorkflowStatus>}
     */
    getWorkflowStatus(id: string): Promise<WorkflowStatus>;
    /**
     * Returns the status once the workflow has ended, whether it completed or not.
     * @param {string} id
     * @param {WaitOptions} [options]
     * @returns {Promise<WorkflowStatus>}
     */
    waitForWorkflow(id: string, options?: WaitOptions): Promise<WorkflowStatus>;
}
/**
 * Puts the orchestrator's settings into a definition. The definition's own values win.
 * @param {WorkflowDefinition} definition
 * @param {OrchestratorConfig} given
 * @returns {WorkflowDefinition}
 */
export declare function toWorkflowFile(definition: WorkflowDefinition, given: OrchestratorConfig): WorkflowDefinition;
