//! Tests of complete runs: expressions, templates, retries, delays, and leadership changes.

use std::{sync::Arc, time::Duration};

use orc_actors::{Options, Order};
use orc_domain::{
    Command, Conclusion, Definition, EvalPoint, Event, Failure, Json, NodeId, Rules, RunId, RunStatus,
    StepDef, StepKind, StepStatus, Timestamp,
};
use serde_json::{Value, json};

use crate::support::{
    Cluster, World, condition, definition, echo, next_task, options, run_of, single_task, task_step, until,
};

struct End {
    status: RunStatus,
    conclusion: Conclusion,
    outputs: Value,
    failure: Option<Failure>,
}

async fn end_of(world: &World, id: RunId) -> End {
    let end = |event: &Event| match event {
        Event::RunEnded { run, status, conclusion, outputs, failure, .. } if *run == id => Some(End {
            status: *status,
            conclusion: *conclusion,
            outputs: serde_json::from_str(outputs.as_str()).expect("outputs are JSON"),
            failure: failure.clone(),
        }),
        _ => None,
    };
    world.event(end).await
}

/// Executes a run with the given steps, using a component that echoes every task.
async fn run_through(steps: Vec<StepDef>, inputs: &str) -> (Arc<World>, RunId, End) {
    let cluster = Cluster::of(1);
    let session = cluster.connect(1, "ann", Vec::new()).await;
    let component = echo(&cluster, session);
    let (id, create) = run_of(&definition(steps), inputs);
    cluster.accept(create).await;
    let end = end_of(&cluster.world, id).await;
    let world = cluster.world.clone();
    cluster.shutdown().await;
    component.await.expect("the component ends with its session");
    assert_eq!(world.read(|state| state.stuck()), Vec::<String>::new());
    (world, id, end)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_of_three_steps_completes() {
    let steps =
        vec![task_step("a", r#"{"n":1}"#), task_step("b", r#"{"n":2}"#), task_step("c", r#"{"n":3}"#)];
    let (_, _, end) = run_through(steps, "{}").await;
    assert_eq!((end.status, end.conclusion), (RunStatus::Completed, Conclusion::Success));
    assert_eq!(end.outputs, json!({ "n": 3 }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_false_condition_gates_the_run_and_records_its_inputs() {
    let steps = vec![
        task_step("train", r#"{"accuracy":0.5}"#),
        condition("good", "accuracy > inputs.threshold"),
        task_step("deploy", "{}"),
    ];
    let (world, id, end) = run_through(steps, r#"{"threshold":0.85}"#).await;
    assert_eq!((end.status, end.conclusion), (RunStatus::Completed, Conclusion::Gated));
    let decision = |event: &Event| match event {
        Event::StepDecided { run, step: 1, decision } if *run == id => Some(decision.clone()),
        _ => None,
    };
    let decision = world.event(decision).await;
    let inputs: Value = serde_json::from_str(decision.inputs.as_str()).expect("inputs are JSON");
    assert_eq!((decision.value, inputs), (false, json!({ "accuracy": 0.5, "inputs.threshold": 0.85 })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_template_is_filled_from_inputs_and_earlier_steps() {
    let steps = vec![
        task_step("train", r#"{"accuracy":0.9,"epochs":"${{ inputs.epochs * 2 }}"}"#),
        condition("good", "accuracy > 0.85 && epochs == 6"),
        task_step("deploy", r#"{"text":"at ${{ steps.train.outputs.accuracy }}","run":"${{ run.id }}"}"#),
    ];
    let (_, id, end) = run_through(steps, r#"{"epochs":3}"#).await;
    assert_eq!(end.conclusion, Conclusion::Success);
    assert_eq!(end.outputs, json!({ "text": "at 0.9", "run": id.to_string() }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_name_fails_the_run_and_lists_the_known_names() {
    let steps =
        vec![task_step("train", r#"{"accuracy":0.9,"loss":0.1}"#), condition("good", "accurcy > 0.85")];
    let (_, _, end) = run_through(steps, "{}").await;
    assert_eq!(end.status, RunStatus::Failed);
    let failure = end.failure.expect("the run has failed");
    assert_eq!(&*failure.code, "UNKNOWN_NAME");
    assert_eq!(&*failure.message, "unknown name `accurcy`, have: accuracy, loss");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outputs_are_evaluated_at_the_end() {
    let cluster = Cluster::of(1);
    let session = cluster.connect(1, "ann", Vec::new()).await;
    let component = echo(&cluster, session);
    let mut definition = definition(vec![task_step("a", r#"{"n":1}"#), task_step("b", r#"{"m":2}"#)]);
    definition.outputs = vec![("sum".into(), "n + m".into())];
    let (id, create) = run_of(&definition, "{}");
    cluster.accept(create).await;
    assert_eq!(end_of(&cluster.world, id).await.outputs, json!({ "sum": 3 }));
    cluster.shutdown().await;
    component.await.expect("the component ends with its session");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timers_fire_and_not_too_early() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (id, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    assert_eq!(task, id);
    let failure = Failure::new("BROKEN", "the first try fails");
    let fail = Command::FailTask { task, token, failure, retryable: true, retry_after: None };
    cluster.accept(fail).await;
    let retry_at = |event: &Event| match event {
        Event::AttemptFailed { retry_at, .. } => *retry_at,
        _ => None,
    };
    let retry_at: Timestamp = cluster.world.event(retry_at).await;
    let (again, second) = next_task(&mut session).await;
    assert!(again == id && second > token);
    let requeued =
        cluster.world.history().into_iter().find(|event| matches!(event.event, Event::TaskRequeued { .. }));
    assert!(requeued.expect("the task was queued again").at >= retry_at, "the retry waited for its delay");
    let alarms = cluster.world.count(|command| *command == Command::AdvanceTime);
    assert!(alarms <= 3, "time was advanced {alarms} times for one deadline");
    cluster.complete(task, second, "2").await.expect("the second attempt counts");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delay_ends() {
    let mut pause = task_step("pause", "{}");
    pause.kind = StepKind::Delay { duration: Duration::from_millis(30) };
    let (_, _, end) = run_through(vec![pause, task_step("after", r#"{"n":1}"#)], "{}").await;
    assert_eq!((end.status, end.outputs), (RunStatus::Completed, json!({ "n": 1 })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancel_reaches_the_component() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (run, create) = run_of(&definition(vec![task_step("a", "{}")]), "{}");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    cluster.accept(Command::CancelRun { run, reason: "enough".into() }).await;
    let Some(Order::Cancel(cancel)) = crate::support::next(&mut session).await else {
        panic!("not a cancel")
    };
    assert_eq!((cancel.task, cancel.token, &*cancel.reason), (task, token, "enough"));
    let failure = Failure::new("CANCELLED", "stopped");
    cluster.accept(Command::FailTask { task, token, failure, retryable: false, retry_after: None }).await;
    assert_eq!(end_of(&cluster.world, run).await.status, RunStatus::Cancelled);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_continues_outstanding_work() {
    let world = World::new(4096);
    let (id, create) = run_of(&definition(vec![condition("good", "inputs.n > 1")]), r#"{"n":2}"#);
    world.apply(create.into());
    let awaits = |state: &orc_domain::State| {
        state.runs.get(&id).is_some_and(|run| run.steps[0].status == StepStatus::Evaluating)
    };
    assert!(world.read(awaits), "no node evaluates steps without a leader");
    let cluster = Cluster::over(world, 2, options());
    assert_eq!(end_of(&cluster.world, id).await.conclusion, Conclusion::Success);
    let evaluations = |command: &Command| matches!(command, Command::RecordEvaluation { .. });
    assert_eq!(cluster.world.count(evaluations), 1);

    // An evaluation that is requested during a change of leader must not be lost.
    cluster.world.lead(None);
    let (id, create) = run_of(&definition(vec![condition("good", "inputs.n > 1")]), r#"{"n":1}"#);
    cluster.world.apply(create.into());
    cluster.world.lead(Some(NodeId(2)));
    assert_eq!(end_of(&cluster.world, id).await.conclusion, Conclusion::Gated);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missed_effects_are_read_from_the_state() {
    let cluster = Cluster::over(World::new(1), 1, options());
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    cluster.world.drops_effects.send_replace(true);
    let (gated, create) = run_of(&definition(vec![condition("good", "1 > 2")]), "{}");
    cluster.world.apply(create.into());
    let (task, create) = single_task("1");
    cluster.world.apply(create.into());
    cluster.world.drops_effects.send_replace(false);
    let (delivered, token) = next_task(&mut session).await;
    assert_eq!(delivered, task);
    assert_eq!(end_of(&cluster.world, gated).await.conclusion, Conclusion::Gated);
    cluster.complete(task, token, "1").await.expect("the result is accepted");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_runs_are_evaluated_once_each() {
    let cluster = Cluster::of(1);
    let limit = orc_domain::ClusterConfig { runs_active_max: 1000, ..Default::default() };
    cluster.accept(Command::Configure(Box::new(limit))).await;
    // A new leader finds work both in the state and in its effects, so it may propose a result twice. The
    // first run lets that phase pass.
    let (first, create) = run_of(&definition(vec![condition("first", "true")]), "{}");
    cluster.accept(create).await;
    end_of(&cluster.world, first).await;
    let definition = definition(vec![condition("one", "inputs.n >= 0"), condition("two", "inputs.n < 1000")]);
    let runs: Vec<_> = (0..300).map(|n| run_of(&definition, &format!("{{\"n\":{n}}}"))).collect();
    for (_, create) in &runs {
        cluster.accept(create.clone()).await;
    }
    for (id, _) in &runs {
        assert_eq!(end_of(&cluster.world, *id).await.status, RunStatus::Completed);
    }
    let evaluations = |command: &Command| matches!(command, Command::RecordEvaluation { .. });
    let later = |command: &Command| matches!(command, Command::RecordEvaluation { run, .. } if *run != first);
    assert_eq!(cluster.world.count(later), 600);
    until(|| cluster.node(1).health.status().totals.evaluations == cluster.world.count(evaluations) as u64)
        .await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_evaluation_that_is_not_awaited_changes_nothing() {
    let cluster = Cluster::of(1);
    let (id, create) = run_of(&definition(vec![task_step("a", "{}")]), "{}");
    cluster.accept(create).await;
    let evaluation = orc_domain::Evaluation::Proceed { config: Some(Json::null()) };
    let record = Command::RecordEvaluation { run: id, point: EvalPoint::Step(0), evaluation };
    assert!(cluster.propose(record).await.expect("there is a leader").result.is_err());
    cluster.shutdown().await;
}

/// Builds a workflow with a `foreach` step in which every item increments the same key.
fn counting(items: u32) -> Definition {
    let key = || "app.done".parse().expect("a legal key");
    let state = |value: &str, templated| StepKind::State {
        writes: vec![(key(), Json::from(value))],
        templated,
        reads: Vec::new(),
        if_version: None,
        deletes: Vec::new(),
        snapshot: None,
    };
    let step = |id: &str, kind| StepDef { kind, ..task_step(id, "{}") };
    let each = StepKind::ForEach {
        items: format!("{:?}", (0..items).collect::<Vec<_>>()).into(),
        block: 1,
        item: "item".into(),
        index: "index".into(),
        key: None,
        parallel_max: items,
        fail_fast: true,
    };
    let add = state(r#""${{ state('app.done') + 1 }}""#, true);
    let whole = definition(vec![step("zero", state("0", false)), step("add", each)]);
    Definition { blocks: vec![vec![step("one", add)]], ..whole }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_counts_every_item() {
    const ITEMS: u32 = 100;
    let cluster = Cluster::of(1);
    cluster.accept(Command::RaiseRules { to: Rules::LATEST }).await;
    let (id, create) = run_of(&counting(ITEMS), "{}");
    cluster.accept(create).await;
    assert_eq!(end_of(&cluster.world, id).await.status, RunStatus::Completed);
    let key = "app.done".parse().expect("a legal key");
    let counted = cluster.world.read(|state| state.keys.get(&key).and_then(|record| record.value.clone()));
    assert_eq!(counted, Some(Json::from("100")));
    // Evaluations that conflict in the first round are repeated one at a time.
    let evaluations = cluster.world.count(|command| matches!(command, Command::RecordEvaluation { .. }));
    assert!(evaluations < 5 * ITEMS as usize, "{evaluations} evaluations");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unanswered_proposal_of_an_earlier_term_delays_no_timer() {
    let patient = Options { proposal_deadline: Duration::from_secs(3600), ..options() };
    let cluster = Cluster::over(World::new(64), 1, patient);
    let mut pause = task_step("pause", "{}");
    pause.kind = StepKind::Delay { duration: Duration::from_millis(30) };
    let definition = definition(vec![pause]);
    cluster.world.held.send_replace(true);
    for _ in 0..2 {
        let (id, create) = run_of(&definition, "{}");
        cluster.world.apply(create.into()).result.expect("the run is accepted");
        assert_eq!(end_of(&cluster.world, id).await.status, RunStatus::Completed);
        cluster.world.lead(None);
        cluster.world.lead(Some(NodeId(1)));
    }
    cluster.world.held.send_replace(false);
    cluster.shutdown().await;
}
