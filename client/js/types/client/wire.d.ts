export type Duration = number | string;
export type Priority = number | 'LOW' | 'NORMAL' | 'HIGH' | 'CRITICAL' | 'URGENT';
export type Failure = {
    code: string;
    message: string;
    retryable?: boolean;
};
export type WaitingFor = {
    reason: string;
    detail?: string;
    on?: string[];
    until?: string;
};
export type EndStatus = 'completed' | 'failed' | 'cancelled' | 'timed_out';
export type TraceContext = {
    traceparent: string;
    tracestate?: string;
};
export type RetryPolicy = {
    /**
     * The number of attempts, including the first.
     */
    limit?: number;
    delay?: Duration;
    backoff?: number;
    maxDelay?: Duration;
    jitter?: boolean;
    maxLost?: number;
    on?: string[];
    nonRetryable?: string[];
};
export type StepDefinition = {
    name?: string;
    type?: string;
    [field: string]: any;
};
export type WorkflowDefinition = {
    name: string;
    steps: StepDefinition[];
    [field: string]: any;
};
export type Run = {
    id: string;
    /**
     * The name of the workflow.
     */
    workflow: string;
    status: 'queued' | 'running' | 'paused' | 'waiting' | 'cancelling' | EndStatus;
    conclusion: string | null;
    inputs: any;
    outputs: any;
    error: Failure | null;
    labels: Record<string, string>;
    waitingFor: WaitingFor | null;
    createdAt: string;
    startedAt: string | null;
    endedAt: string | null;
    steps: Step[];
    /**
     * The span of the run, if the cluster exports traces.
     */
    trace?: TraceContext;
};
export type Step = {
    id: string;
    name: string;
    type: string;
    status: 'pending' | 'ready' | 'evaluating' | 'running' | 'waiting' | 'retrying' | 'skipped' | EndStatus;
    output: any;
    error: Failure | null;
    attempts: number;
    startedAt: string | null;
    endedAt: string | null;
};
export type TaskRequest = {
    name: string;
    /**
     * Default: `echo`.
     */
    action?: string;
    payload?: unknown;
    priority?: Priority;
    /**
     * Ids of tasks, or the `ref` of tasks in the same request.
     */
    dependencies?: string[];
    ref?: string;
    /**
     * The time limit of one attempt.
     */
    timeout?: Duration;
    queueTimeout?: Duration;
    totalTimeout?: Duration;
    /**
     * An attempt fails unless its handler calls `heartbeat()` this often.
     */
    heartbeatTimeout?: Duration;
    retry?: RetryPolicy;
    /**
     * Labels that the worker must have.
     */
    labels?: Record<string, string>;
    /**
     * A time, or a delay from now.
     */
    runAt?: Date | Duration;
};
export type Task = {
    id: string;
    name: string;
    action: string;
    status: 'blocked' | 'queued' | 'running' | 'retrying' | EndStatus;
    priority: number;
    /**
     * Absent in lists.
     */
    payload?: any;
    /**
     * Absent in lists.
     */
    output?: any;
    error: Failure | null;
    attempts: number;
    dependencies: string[];
    waitingFor: WaitingFor | null;
    runId: string | null;
    createdAt: string;
    startedAt: string | null;
    endedAt: string | null;
};
export type LogLine = {
    at: string;
    text: string;
    /**
     * Such as `stdout`, `stderr` or `system`.
     */
    stream: string;
    attempt: number;
    taskId?: string;
    stepId?: string;
};
export type StateEntry = {
    key: string;
    value: any;
    version: number;
    rev: number;
    expiresAt?: string;
};
export type StateVersion = {
    version: number;
    value?: any;
    rev: number;
    at: string;
    restoredFrom?: string;
};
export type Snapshot = {
    id: string;
    name?: string;
    metadata: any;
    keys: number;
    createdAt: string;
};
export type ClusterEvent = {
    seq: number;
    rev: number;
    type: string;
    at: string;
    subject: string;
    data: any;
};
export type Component = {
    id: string;
    name: string;
    type: string;
    version: string;
    capabilities: string[];
    labels: Record<string, string>;
    slots: number;
    running: number;
    status: 'connected' | 'lost' | 'draining' | 'disconnected';
};
export type Reply = {
    componentId: string;
    payload?: any;
    error?: Failure;
};
export type StoredWorkflow = {
    name: string;
    version: number;
    digest: string;
    definition?: WorkflowDefinition;
};
export type ClusterStatus = {
    healthy: boolean;
    uptime: number;
    components: Record<string, Record<string, any>>;
    health: {
        unhealthyComponents: string[];
        checks: Record<string, any>[];
    };
    disabled: string[];
    cluster: {
        leader?: string | null;
        nodes: {
            id: string;
            role: string;
            httpAddr: string;
        }[];
    };
};
/** @typedef {number | string} Duration Milliseconds, or text such as `30s`. */
/** @typedef {number | 'LOW' | 'NORMAL' | 'HIGH' | 'CRITICAL' | 'URGENT'} Priority */
/** @typedef {{ code: string, message: string, retryable?: boolean }} Failure */
/** @typedef {{ reason: string, detail?: string, on?: string[], until?: string }} WaitingFor */
/** @typedef {'completed' | 'failed' | 'cancelled' | 'timed_out'} EndStatus */
/** @typedef {{ traceparent: string, tracestate?: string }} TraceContext The values of the W3C headers. */
/**
 * @typedef {object} RetryPolicy
 * @property {number} [limit] The number of attempts, including the first.
 * @property {Duration} [delay]
 * @property {number} [backoff]
 * @property {Duration} [maxDelay]
 * @property {boolean} [jitter]
 * @property {number} [maxLost]
 * @property {string[]} [on]
 * @property {string[]} [nonRetryable]
 */
/** @typedef {{ name?: string, type?: string, [field: string]: any }} StepDefinition */
/**
 * The content of a workflow file.
 * @typedef {{ name: string, steps: StepDefinition[], [field: string]: any }} WorkflowDefinition
 */
/**
 * @typedef {object} Run
 * @property {string} id
 * @property {string} workflow The name of the workflow.
 * @property {'queued' | 'running' | 'paused' | 'waiting' | 'cancelling' | EndStatus} status
 * @property {string | null} conclusion
 * @property {any} inputs
 * @property {any} outputs
 * @property {Failure | null} error
 * @property {Record<string, string>} labels
 * @property {WaitingFor | null} waitingFor
 * @property {string} createdAt
 * @property {string | null} startedAt
 * @property {string | null} endedAt
 * @property {Step[]} steps
 * @property {TraceContext} [trace] The span of the run, if the cluster exports traces.
 */
/**
 * @typedef {object} Step
 * @property {string} id
 * @property {string} name
 * @property {string} type
 * @property {'pending' | 'ready' | 'evaluating' | 'running' | 'waiting' | 'retrying' | 'skipped' | EndStatus} status
 * @property {any} output
 * @property {Failure | null} error
 * @property {number} attempts
 * @property {string | null} startedAt
 * @property {string | null} endedAt
 */
/**
 * @typedef {object} TaskRequest
 * @property {string} name
 * @property {string} [action] Default: `echo`.
 * @property {unknown} [payload]
 * @property {Priority} [priority]
 * @property {string[]} [dependencies] Ids of tasks, or the `ref` of tasks in the same request.
 * @property {string} [ref]
 * @property {Duration} [timeout] The time limit of one attempt.
 * @property {Duration} [queueTimeout]
 * @property {Duration} [totalTimeout]
 * @property {Duration} [heartbeatTimeout] An attempt fails unless its handler calls `heartbeat()` this often.
 * @property {RetryPolicy} [retry]
 * @property {Record<string, string>} [labels] Labels that the worker must have.
 * @property {Date | Duration} [runAt] A time, or a delay from now.
 */
/**
 * @typedef {object} Task
 * @property {string} id
 * @property {string} name
 * @property {string} action
 * @property {'blocked' | 'queued' | 'running' | 'retrying' | EndStatus} status
 * @property {number} priority
 * @property {any} [payload] Absent in lists.
 * @property {any} [output] Absent in lists.
 * @property {Failure | null} error
 * @property {number} attempts
 * @property {string[]} dependencies
 * @property {WaitingFor | null} waitingFor
 * @property {string | null} runId
 * @property {string} createdAt
 * @property {string | null} startedAt
 * @property {string | null} endedAt
 */
/**
 * @typedef {object} LogLine
 * @property {string} at
 * @property {string} text
 * @property {string} stream Such as `stdout`, `stderr` or `system`.
 * @property {number} attempt
 * @property {string} [taskId]
 * @property {string} [stepId]
 */
/** @typedef {{ key: string, value: any, version: number, rev: number, expiresAt?: string }} StateEntry */
/**
 * A version without `value` is a deletion.
 * @typedef {{ version: number, value?: any, rev: number, at: string, restoredFrom?: string }} StateVersion
 */
/** @typedef {{ id: string, name?: string, metadata: any, keys: number, createdAt: string }} Snapshot */
/** @typedef {{ seq: number, rev: number, type: string, at: string, subject: string, data: any }} ClusterEvent */
/**
 * @typedef {object} Component
 * @property {string} id
 * @property {string} name
 * @property {string} type
 * @property {string} version
 * @property {string[]} capabilities
 * @property {Record<string, string>} labels
 * @property {number} slots
 * @property {number} running
 * @property {'connected' | 'lost' | 'draining' | 'disconnected'} status
 */
/** @typedef {{ componentId: string, payload?: any, error?: Failure }} Reply */
/** @typedef {{ name: string, version: number, digest: string, definition?: WorkflowDefinition }} StoredWorkflow */
/**
 * @typedef {object} ClusterStatus
 * @property {boolean} healthy
 * @property {number} uptime
 * @property {Record<string, Record<string, any>>} components
 * @property {{ unhealthyComponents: string[], checks: Record<string, any>[] }} health
 * @property {string[]} disabled
 * @property {{ leader?: string | null, nodes: { id: string, role: string, httpAddr: string }[] }} cluster
 */
export {};
