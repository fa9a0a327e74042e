//! The operations of components: registration, polls, results and messages.

use super::Area;
use crate::{
    openapi::{operation::*, schemas::of},
    paths::*,
    *,
};

pub fn workers() -> Area {
    Area {
        name: "components",
        title: "Components and workers",
        description: "A component is a connected program, and a worker is a component that executes tasks. The \
                      [worker protocol](/docs/reference/worker-protocol) says how these calls work together. In the \
                      examples, `$RUNNING_TASK` and `$FENCING_TOKEN` are the `taskId` and `token` from a poll.",
        operations: [registry(), attempts()].into_iter().flatten().collect(),
    }
}

fn registry() -> Vec<Operation> {
    vec![
        put(COMPONENT, "registerComponent", "Register a component")
            .writes()
            .optional_body::<RegisterComponent>(
                r#"{"type": "worker", "capabilities": ["train_model"], "slots": 4}"#,
            )
            .ok::<ComponentView>("The component."),
        get(COMPONENTS, "listComponents", "List components").query::<ComponentsQuery>().reads().ok::<Page<
            ComponentReport,
        >>(
            "All matching components, on one page.",
        ),
        get(COMPONENT, "getComponent", "Get a component").reads().ok::<ComponentReport>("The component."),
        get(COMPONENT_CONNECT, "connectComponent", "Open a session").websocket(
            "The connection is now a [session](/docs/reference/worker-protocol#websocket-session).",
        ),
        post(COMPONENT_POLL, "poll", "Poll for work")
            .reads()
            .optional_body::<Poll>(r#"{"max": 4, "wait": 500}"#)
            .ok::<PolledWithSetup>("The work, as soon as there is some or when `wait` is over.")
            .fails(&[409]),
        post(COMPONENT_HEARTBEAT, "sendComponentHeartbeat", "Keep a component connected")
            .about("The response is 404 unless a poll has connected the component.")
            .empty(204, "The component stays connected."),
        post(COMPONENT_DRAIN, "drainComponent", "Drain a component")
            .about("The component finishes its attempts, but receives no further tasks.")
            .writes()
            .optional_body::<DrainComponent>(r#"{"deadline": "10m"}"#)
            .ok::<ComponentView>("The component."),
        post(COMPONENT_CLAIMS, "reportClaims", "Report and read the claims of a pool")
            .about("A [pool](/docs/reference/worker-protocol#pools) starts one worker for each claim.")
            .optional_body::<crate::pools::ReportClaims>(r#"{"wait": 500}"#)
            .ok::<crate::pools::Claims>(
                "All claims, as soon as they differ from the reported ones or when `wait` is over.",
            )
            .fails(&[409]),
        get(COMPONENT_CLAIM, "getClaim", "Get the claim of a worker")
            .reads()
            .example_ids(&["$CLAIM"])
            .ok::<crate::pools::Claim>("The claim."),
        delete(COMPONENT, "deregisterComponent", "Deregister a component")
            .writes()
            .empty(204, "The component is removed."),
    ]
}

fn attempts() -> Vec<Operation> {
    let operations = [
        post(TASK_COMPLETE, "completeAttempt", "Complete an attempt")
            .query::<Ending>()
            .without(&["wait", "unfit"])
            .writes()
            .body::<CompleteAttemptWithVars>(r#"{"token": $FENCING_TOKEN, "output": {"accuracy": 0.91}}"#)
            .ok::<TaskChanged>("The result is recorded."),
        post(TASK_FAIL, "failAttempt", "Fail an attempt")
            .query::<Ending>()
            .writes()
            .body::<FailAttemptLeaving>(
                r#"{"token": $FENCING_TOKEN, "error": {"code": "NO_DATA", "message": "shard 7 is missing"}}"#,
            )
            .ok::<TaskChanged>("The failure is recorded. The status shows whether the task is tried again."),
        post(TASK_HEARTBEAT, "sendAttemptHeartbeat", "Keep an attempt alive")
            .query::<AttemptClock>()
            .reads()
            .body::<AttemptHeartbeat>(r#"{"token": $FENCING_TOKEN}"#)
            .ok::<AttemptPulse>("Whether the attempt should stop."),
        post(TASK_AWAITS, "reportWait", "Report that a handler waits")
            .about("The libraries call this, so that the cluster can report [handlers that block each other](/docs/reference/worker-protocol#handlers-that-wait).")
            .body::<ReportWait>(r#"{"token": $FENCING_TOKEN, "id": "$RUN"}"#)
            .ok::<WaitReported>("When to report again."),
        post(TASK_SPENDING, "reportSpending", "Report what an agent has spent")
            .about("Report 0 before the agent starts, to learn its [budgets](/docs/agents/budgets).")
            .body::<ReportSpending>(r#"{"token": $FENCING_TOKEN, "costUsd": 0}"#)
            .ok::<Spending>("The amount is recorded."),
        get(TASK_SPENDING, "getTaskCost", "Get the cost of a task").reads().ok::<TaskCost>("The cost so far."),
        get(BUDGETS, "listBudgets", "List the budgets")
            .reads()
            .query::<PageQuery>()
            .ok::<Page<BudgetAccount>>("One page of accounts. Workflows come first, and newer runs before older ones."),
        post(BUDGETS_RAISE, "raiseBudget", "Raise a budget")
            .about("Agents that wait for this budget continue.")
            .writes()
            .body::<RaiseBudget>(r#"{"key": "$BUDGET", "byUsd": 5}"#)
            .fails(&[404])
            .ok::<BudgetAccount>("The account."),
        post(TASK_QUESTIONS, "askQuestion", "Ask a person")
            .about("Repeat the call to read the answer. To wait without a slot, fail the attempt with `wait=answer`.")
            .body::<crate::questions::AskQuestion>(r#"{"token": $FENCING_TOKEN, "question": {"prompt": "Which region?"}}"#)
            .ok::<crate::questions::QuestionAsked>("The question waits, or has its answer."),
        post(TASK_JOURNAL, "syncJournal", "Write and read the journal")
            .about("The libraries call this for [durable functions](/docs/reference/journal).")
            .body::<crate::journal::SyncJournal>(
                r#"{"token": $FENCING_TOKEN, "entries": [{"key": "plan#0", "kind": "step", "state": "completed", "value": 7}]}"#,
            )
            .fails(&[410])
            .ok::<crate::journal::JournalPage>("The entries behind `after`."),
        get(TASK_JOURNAL, "getJournal", "Read the journal")
            .about("The journal of a step can be read for as long as its run is kept.")
            .query::<crate::journal::JournalQuery>()
            .reads()
            .fails(&[410])
            .ok::<crate::journal::JournalPage>("One page of entries."),
        post(TASK_LOGS, "appendLogs", "Write to the log")
            .about("Each line of the body is a `LogEntry`.")
            .query::<LogToken>()
            .reads()
            .body_as(headers::NDJSON, of::<LogEntry>)
            .example_query("token=$FENCING_TOKEN")
            .option("-H 'Content-Type: application/x-ndjson' --data-binary '{\"text\": \"epoch 1\"}'")
            .empty(204, "The node has the lines."),
    ];
    operations.map(|operation| operation.example_ids(&["$RUNNING_TASK"]).fails(&[409])).into()
}

pub fn messages() -> Area {
    Area {
        name: "messages",
        title: "Messages",
        description: "A [message](/docs/guides/messages) waits for a reply. A durable message stays in a queue until \
                      its component acknowledges it. In the examples, `$QUESTION` is the `messageId` of a message \
                      from a poll. `$MESSAGE` and `$DELIVERY_TOKEN` are the `messageId` and `token` of a durable one.",
        operations: [exchange(), queues()].into_iter().flatten().collect(),
    }
}

fn exchange() -> Vec<Operation> {
    let example = r#"{"type": "reload", "payload": {"model": "v2"}, "durable": true}"#;
    vec![
        post(COMPONENT_MESSAGES, "sendMessage", "Send a message")
            .about("The idempotency key applies only to durable messages.")
            .query::<WaitQuery>()
            .writes()
            .body::<SendMessage>(example)
            .ok::<MessageReply>("The reply of the component, which may be an error.")
            .answers::<MessageAccepted>(202, "The durable message is in the queue.")
            .fails(&[504]),
        post(COMPONENTS_BROADCAST, "broadcastMessage", "Send a message to all components")
            .about(
                "A durable message goes to all registered components, any other to all connected ones. The \
                    idempotency key applies only to durable messages.",
            )
            .query::<WaitQuery>()
            .writes()
            .body::<SendMessage>(example)
            .ok::<BroadcastReplies>("A reply or an error for each component.")
            .answers::<BroadcastAccepted>(202, "The durable messages are in the queues."),
        post(MESSAGE_REPLY, "replyToMessage", "Reply to a message")
            .example_ids(&["$QUESTION"])
            .body::<ReplyMessage>(r#"{"payload": {"loaded": true}}"#)
            .empty(204, "The sender receives the reply."),
    ]
}

fn queues() -> Vec<Operation> {
    let moved = |operation: Operation| {
        let operation = operation.writes().body::<SelectDeadMessages>(r#"{"component": "trainer"}"#);
        operation.ok::<MessagesMoved>("How many messages have left the list.").fails(&[404])
    };
    vec![
        get(COMPONENT_MESSAGES, "listQueuedMessages", "List a queue")
            .query::<MessagesQuery>()
            .without(&["component"])
            .reads()
            .ok::<Page<DurableMessage>>("One page of durable messages, in order."),
        get(MESSAGE, "getMessage", "Get a durable message").reads().ok::<DurableMessage>("The message."),
        post(MESSAGE_ACK, "acknowledgeMessage", "Acknowledge a durable message")
            .writes()
            .body::<AckMessage>(r#"{"token": $DELIVERY_TOKEN}"#)
            .empty(204, "The message has left the queue."),
        post(MESSAGE_NACK, "returnMessage", "Return a durable message")
            .writes()
            .body::<NackMessage>(
                r#"{"token": $DELIVERY_TOKEN, "error": {"code": "BUSY", "message": "training"}}"#,
            )
            .empty(204, "The message is delivered again, or moves to the dead-letter list."),
        get(MESSAGES_DEAD, "listDeadMessages", "List dead-lettered messages")
            .query::<MessagesQuery>()
            .reads()
            .ok::<Page<DurableMessage>>("One page of messages."),
        moved(post(MESSAGES_DEAD_REQUEUE, "requeueDeadMessages", "Requeue dead-lettered messages")),
        moved(post(MESSAGES_DEAD_DROP, "dropDeadMessages", "Drop dead-lettered messages")),
    ]
}
