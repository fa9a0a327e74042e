//! The operations on runs, approvals and batches.

use super::Area;
use crate::{
    openapi::{Object, Partial, WorkflowDefinition, operation::*, parameters::Shared, schemas::of},
    paths::*,
    *,
};

pub fn runs() -> Area {
    Area {
        name: "runs",
        title: "Runs",
        description: "A run is one execution of a workflow. In the examples, `$RUN` is the id of a live run, and \
                      `$ENDED_RUN` the id of a run that has failed or was cancelled.",
        operations: [start_and_read(), inspect(), control()].into_iter().flatten().collect(),
    }
}

fn start_and_read() -> Vec<Operation> {
    vec![
        post(RUNS, "startRun", "Start a run")
            .about("Starts a stored workflow, or the `definition` in the body.")
            .query::<StartQuery>()
            .writes()
            .continues_trace()
            .takes(Shared::Prefer)
            .body::<StartRun>(r#"{"workflow": "release", "inputs": {"version": "1.4.0"}}"#)
            .answers::<LinkedRun>(201, "The new run. With `wait`, the body is the whole run.")
            .or(headers::JSON, of::<AwaitedRun>)
            .ok::<LinkedRun>("A run with the same `dedupe` key is active already.")
            .or(headers::JSON, of::<AwaitedRun>)
            .fails(&[404]),
        get(RUNS, "listRuns", "List runs")
            .query::<RunsQuery>()
            .query::<RunCauseQuery>()
            .reads()
            .example_query("status=running,queued&since=24h")
            .ok::<Page<Partial<ListedRun>>>("One page of runs."),
        get(RUN, "getRun", "Get a run").reads().ok::<RunReport>("The run with its steps."),
        get(RUN_WAIT, "waitForRun", "Wait for a run")
            .query::<WaitQuery>()
            .takes(Shared::MinIndex)
            .takes(Shared::Prefer)
            .example_query("timeout=500")
            .ok::<RunReport>("The run, as soon as it has ended or when the time is over."),
        post(WAIT, "waitForAny", "Wait for many runs and tasks")
            .about("Needs one connection for all ids, and changes nothing. Repeat it with the remaining ids.")
            .query::<WaitQuery>()
            .reads()
            .example_query("timeout=500")
            .body::<WaitForAny>(r#"{"ids": ["$RUN", "$ENDED_RUN"]}"#)
            .ok::<ReadyIds>("The ids that are ready, as soon as there is one. The list can be empty."),
        delete(RUN, "deleteRun", "Delete a run")
            .about("Deletes a run that has ended, with its child runs.")
            .writes()
            .example_ids(&["$ENDED_RUN"])
            .empty(204, "The run is deleted."),
    ]
}

fn inspect() -> Vec<Operation> {
    vec![
        get(RUN_STEPS, "listSteps", "List the steps").reads().ok::<Page<StepView>>("All steps, on one page."),
        get(RUN_STEP, "getStep", "Get a step")
            .about(
                "A path refers to the latest round of a block. `poll[2].check` selects another round. The number \
                 counts all rounds and attempts from 0.",
            )
            .reads()
            .ok::<StepReport>("The step, with the input of its task."),
        get(RUN_ITEMS, "listItems", "List the items of a step")
            .about("The step must have a `foreach`.")
            .query::<ItemsQuery>()
            .reads()
            .example_ids(&["$RUN", "test"])
            .ok::<Page<ItemView>>("One page of items."),
        get(RUN_CHILDREN, "listChildRuns", "List the child runs")
            .query::<PageQuery>()
            .reads()
            .ok::<Page<ChildView>>("One page of child runs, newest first."),
        get(RUN_GRAPH, "getRunGraph", "Get the graph").reads().ok::<RunGraph>("The steps and their dependencies."),
        get(RUN_DEFINITION, "getRunDefinition", "Get the definition")
            .about("A child run for a block, an item or a handler has the definition of the whole workflow.")
            .query::<DefinitionQuery>()
            .reads()
            .example_query("format=yaml")
            .ok::<WorkflowDefinition>("The stored version or the inline definition that the run executes.")
            .or(headers::YAML, of::<WorkflowDefinition>),
        get(RUN_EXPLAIN, "explainRun", "Explain a run")
            .reads()
            .ok::<Explanation>("Why the run waits or how it ended, and what to do."),
        get(RUN_LOGS, "getRunLogs", "Read the logs")
            .about("Collects the [log lines](/docs/reference/http-api#logs) from all nodes.")
            .query::<LogsQuery>()
            .query::<LogPagesQuery>()
            .reads()
            .example_query("step=build&tail=20")
            .ok::<LogReport>("One page of lines."),
        get(RUN_LOGS_STREAM, "streamRunLogs", "Follow the logs")
            .query::<LogsQuery>()
            .without(&["failed", "limit"])
            .reads()
            .example_ids(&["$ENDED_RUN"])
            .stream("Each event is a `LogPage`. The stream ends after the page with `ended: true`.")
            .empty(204, "A browser's `EventSource` has reconnected after the last page."),
    ]
}

fn control() -> Vec<Operation> {
    let changed = |operation: Operation| operation.writes().ok::<RunChanged>("The new status of the run.");
    let repeated = |operation: Operation| {
        let operation = operation.writes().continues_trace().example_ids(&["$ENDED_RUN"]);
        operation
            .answers::<LinkedRun>(201, "The new run.")
            .ok::<LinkedRun>("A run with the same `dedupe` key is active already.")
    };
    vec![
        changed(post(RUN_CANCEL, "cancelRun", "Cancel a run"))
            .about("Stops the active steps, then runs the handlers, such as `onCancel`.")
            .optional_body::<Reason>(r#"{"reason": "wrong branch"}"#),
        changed(post(RUN_TERMINATE, "terminateRun", "Terminate a run"))
            .about("Ends the run without its handlers.")
            .optional_body::<Reason>(""),
        changed(post(RUN_PAUSE, "pauseRun", "Pause a run"))
            .about("Active steps continue, but no further step starts. The `reason` is not stored.")
            .optional_body::<Reason>(""),
        changed(post(RUN_RESUME, "resumeRun", "Resume a run")).optional_body::<Reason>(""),
        changed(post(RUN_SIGNAL, "signalRun", "Send a signal"))
            .about("The body is the data of the signal. The run keeps the signal until a step waits for it.")
            .optional_body::<Raw>(r#"{"passed": true}"#),
        post(SIGNAL, "signalOrStartRun", "Signal or start the run of a key")
            .about("If the run ends before a step has taken the signal, the next run of the key gets it.")
            .writes()
            .continues_trace()
            .example_ids(&["tested"])
            .body::<SignalOrStart>(
                r#"{"run": {"workflow": "release", "inputs": {"version": "1.4.0"}, "dedupe": "1.4.0"}, "data": 7}"#,
            )
            .answers::<LinkedRun>(201, "The new run, which has the signal.")
            .ok::<LinkedRun>("The live run of the key has the signal.")
            .fails(&[404]),
        changed(post(RUN_RELEASE, "releaseRun", "Release a run from its absent worker"))
            .about("Make sure first that the work has ended: the next holder of its group or environment starts at once.")
            .optional_body::<Reason>(""),
        changed(post(RUN_VARS, "setRunVars", "Set variables"))
            .about("The body has new values for variables that the workflow declares.")
            .body::<Object>(r#"{"channel": "beta"}"#),
        post(RUN_PLAY, "playStep", "Start a manual step")
            .query::<RepeatQuery>()
            .writes()
            .example_ids(&["$RUN", "deploy"])
            .ok::<LinkedRun>("The step has started in the live run.")
            .answers::<LinkedRun>(201, "The run had ended, so a new run executes the step."),
        repeated(post(RUN_RETRY, "retryRun", "Retry a run"))
            .query::<RepeatQuery>()
            .about("Starts a new run that reuses the results of the completed steps.")
            .optional_body::<RetryRun>(""),
        repeated(post(RUN_RERUN, "rerunRun", "Rerun a run"))
            .query::<RepeatQuery>()
            .about("Starts a new run from the beginning or from one step, optionally with other inputs.")
            .optional_body::<RerunRun>(r#"{"inputs": {"version": "1.4.1"}}"#),
    ]
}

pub fn decisions() -> Area {
    let decided = |operation: Operation, example| {
        let operation = operation.writes().takes(Shared::User).optional_body::<Verdict>(example);
        operation.ok::<Decided>("The decision is recorded.")
    };
    let operations = vec![
        get(APPROVALS, "listApprovals", "List pending approvals")
            .query::<ApprovalsQuery>()
            .reads()
            .ok::<Page<LinkedApproval>>("One page of approvals, those of older runs first."),
        get(APPROVAL, "getApproval", "Get a pending approval")
            .query::<ApprovalQuery>()
            .reads()
            .ok::<LinkedApproval>("The whole request and its digest."),
        decided(post(APPROVAL_APPROVE, "approve", "Approve"), r#"{"comment": "looks good"}"#),
        decided(post(APPROVAL_REJECT, "reject", "Reject"), r#"{"comment": "not on a Friday"}"#),
        post(BATCHES, "startBatch", "Start a batch")
            .about("Applies one action to all runs that match a filter.")
            .writes()
            .body::<StartBatch>(r#"{"action": "cancel", "filter": {"workflow": "release"}, "dryRun": true}"#)
            .answers::<BatchStarted>(202, "The batch has started.")
            .ok::<BatchStarted>("The result of a dry run."),
        get(BATCHES, "listBatches", "List batches").ok::<Page<BatchReport>>("The batches of this node."),
        get(BATCH, "getBatch", "Get a batch").ok::<BatchReport>("The progress of the batch."),
        post(BATCH_CANCEL, "cancelBatch", "Cancel a batch")
            .about("Runs that the batch has changed stay changed.")
            .optional_body::<Reason>("")
            .ok::<BatchReport>("The batch."),
    ];
    Area {
        name: "approvals-and-batches",
        title: "Approvals and batches",
        description: "An [approval](/docs/guides/approvals) is a step that waits for a person. A batch changes many \
                      runs at once, and exists only on the node that started it. In the examples, `$APPROVAL` and \
                      `$BATCH` are ids.",
        operations,
    }
}
