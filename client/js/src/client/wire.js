// The JSON documents of the HTTP API. Newer nodes may add fields and statuses.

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
