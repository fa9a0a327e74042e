import type { ReadOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { StoredWorkflow, WorkflowDefinition } from './wire.js';
/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { StoredWorkflow, WorkflowDefinition } from './wire.js' */
/** Definitions that the cluster stores by name. */
export declare class Workflows {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * Stores a workflow. Changed content makes a new version.
     * @param {WorkflowDefinition | string} definition An object, or the text of a workflow file.
     * @param {CallOptions} [options]
     * @returns {Promise<StoredWorkflow>}
     */
    apply(definition: WorkflowDefinition | string, options?: CallOptions): Promise<StoredWorkflow>;
    /**
     * @param {string} name
     * @param {ReadOptions} [options]
     * @returns {Promise<StoredWorkflow>}
     */
    get(name: string, options?: ReadOptions): Promise<StoredWorkflow>;
    /**
     * @param {ReadOptions} [options]
     * @returns {AsyncGenerator<StoredWorkflow, void, void>}
     */
    list(options?: ReadOptions): AsyncGenerator<StoredWorkflow, void, void>;
    /**
     * @param {string} name
     * @param {CallOptions} [options]
     */
    delete(name: string, options?: CallOptions): Promise<void>;
}
