//! Generates the commands of random histories. Also simulates the actors that carry out effects, and
//! sometimes injects faults into their work.

use alloc::format;

use crate::tests::{
    random_runs::{random_definition, random_evaluation, random_outside},
    random_state::{random_answer, random_message, random_snapshot, random_state_write},
    *,
};

/// A random number generator (splitmix64).
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        crate::model::child::mix(self.0) % sides
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        let place = self.below(items.len().max(1) as u64) as usize;
        items.get(place).cloned()
    }

    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

pub(super) fn random_retry(rng: &mut Rng) -> Retry {
    Retry {
        limit: 1 + rng.below(3) as u32,
        delay: Duration::from_millis(rng.below(1_500)),
        backoff_percent: 100 + rng.below(200) as u32,
        jitter: rng.chance(50),
        lost_max: rng.below(3) as u32,
        on: if rng.chance(20) { vec!["BROKEN".into()] } else { vec![] },
        ..retry()
    }
}

#[expect(clippy::too_many_lines, reason = "a table: one entry for each command")]
pub(super) fn random_command(rng: &mut Rng, state: &State, next: u128) -> Command {
    let runs: Vec<RunId> = state.runs.iter().map(|(id, _)| *id).collect();
    let tasks: Vec<TaskId> = state.tasks.iter().map(|(id, _)| *id).collect();
    let run = rng.pick(&runs).unwrap_or(run_id(u128::from(rng.below(40))));
    let any_task = rng.pick(&tasks).unwrap_or(TaskId::Single(Uuid::from_u128(u128::from(rng.below(40)))));
    let name = rng.pick(&[ANN, BOB, "cid", "nobody"]).expect("the list is not empty");
    let component: ComponentId = name.parse().expect("a legal name");
    let session = state.components.get(&component).and_then(|c| c.session.as_ref()).map(|session| session.id);
    match rng.below(38) {
        0 if rng.chance(20) => {
            let used = used_id(rng, next);
            random_run(rng, used, next)
        }
        0..=3 => {
            let number = u128::from(rng.below(20)) << 64 | next;
            random_run(rng, next, number)
        }
        4 if rng.chance(30) => Command::TerminateRun { run, reason: "now".into() },
        4 => Command::CancelRun { run, reason: "enough".into() },
        5 => Command::PauseRun { run },
        6..=7 => Command::ResumeRun { run },
        8..=9 => Command::CreateTasks { tasks: random_tasks(rng, next, &tasks) },
        10 => Command::CancelTask { task: any_task, reason: "no".into() },
        11 if !name.starts_with('n') => Command::RegisterComponent(Box::new(RegisterComponent {
            id: component,
            name: name.into(),
            kind: "worker".into(),
            version: "1".into(),
            capabilities: if rng.chance(60) { vec!["a".into(), "b".into()] } else { vec!["a".into()] },
            labels: Labels::new(),
            // Never reduce a worker's slots, because the worker could end up with more running attempts than
            // slots.
            slots: state
                .components
                .get(&name.parse().expect("a legal name"))
                .map_or(2, |known| known.slots + 1),
            ttl: rng.chance(20).then(|| Duration::from_millis(rng.below(5_000))),
        })),
        11 if rng.chance(30) => Command::ReconnectComponent {
            held: random_held(rng, state, &component),
            component,
            session: session.unwrap_or(SessionId(Uuid::from_u128(next))),
            node: NodeId(1 + rng.below(3)),
        },
        12 if state.rules() >= Rules::V7 => Command::OpenSession(Box::new(OpenSession {
            held: random_held(rng, state, &component),
            component,
            session: SessionId(Uuid::from_u128(next)),
            node: NodeId(1 + rng.below(3)),
            process: rng.pick(&["one", "two"]).map(Text::from),
            resumes: session.filter(|_| rng.chance(20)),
        })),
        34 if state.rules() >= Rules::V7 && rng.chance(30) => Command::ReleaseRun { run },
        35 if state.rules() >= Rules::V7 && rng.chance(10) => Command::RenewGrace,
        11..=14 => Command::ConnectComponent {
            held: random_held(rng, state, &component),
            component,
            session: SessionId(Uuid::from_u128(next)),
            node: NodeId(1 + rng.below(3)),
        },
        15 => Command::EndSession {
            component,
            session: session.unwrap_or(SessionId(Uuid::nil())),
            end: if rng.chance(70) { SessionEnd::Lost } else { SessionEnd::Closed },
        },
        16 => {
            Command::EndNodeSessions { node: NodeId(1 + rng.below(3)), except: session.into_iter().collect() }
        }
        17 if rng.chance(30) => Command::DeregisterComponent { component },
        17 => Command::DrainComponent {
            component,
            within: rng.chance(50).then(|| Duration::from_millis(rng.below(2_000))),
        },
        18..=19 => random_state_write(rng),
        20 if rng.chance(20) => Command::Configure(Box::new(ClusterConfig {
            // Never lower a limit. Work that is already running could exceed the new limit and fail the
            // invariant checks.
            runs_active_max: state.config().runs_active_max + rng.below(2) as u32,
            tasks_running_max: state.config().tasks_running_max + rng.below(2) as u32,
            head_start: Duration::from_millis(rng.below(10_000)),
            versions_max: 1 + rng.below(4) as u32,
            keys_deleted_max: rng.below(3) as u32,
            ..ClusterConfig::default()
        })),
        21 if rng.chance(40) => Command::DeleteEnded(DeleteEnded {
            runs: vec![run_id(used_id(rng, next))],
            foreach_items: vec![(run_id(used_id(rng, next)), 0, 0)],
            tasks: vec![TaskId::Single(Uuid::from_u128(used_id(rng, next)))],
        }),
        26..=27 => random_outside(rng, state, run),
        21 => Command::SetTaskPriority {
            task: any_task,
            priority: Priority::from_level(1 + rng.below(5)).expect("1 to 5"),
        },
        22 => random_pause(rng),
        23 => random_dead(rng, state, next),
        24 => Command::ExpireHeartbeat {
            task: any_task,
            token: state
                .tasks
                .get(&any_task)
                .and_then(|task| task.assignment.as_ref())
                .map_or(Token(1), |assignment| assignment.token),
        },
        25 => random_snapshot(rng, state, next),
        31..=33 => random_message(rng, state, next),
        28 => random_workflow(rng, state, next),
        29..=30 => random_schedule(rng, next),
        _ => Command::AdvanceTime,
    }
}

pub(super) fn random_group(rng: &mut Rng) -> Group {
    let policies = [OnConflict::Queue, OnConflict::Queue, OnConflict::CancelRunning, OnConflict::Reject];
    Group {
        name: rng.pick(&["g", "h"]).expect("the list is not empty").into(),
        limit: 1 + rng.below(2) as u32,
        on_conflict: rng.pick(&policies).expect("the list is not empty"),
    }
}

fn random_run(rng: &mut Rng, id: u128, number: u128) -> Command {
    let Command::CreateRun(mut create) = create_run(id, &random_definition(rng, number)) else {
        unreachable!("`create_run` returns this command")
    };
    create.dedupe = rng.chance(10).then(|| "single".into());
    create.group = rng.chance(40).then(|| random_group(rng));
    create.priority = Priority::from_level(1 + rng.below(5)).expect("1 to 5");
    Command::CreateRun(create)
}

fn random_pause(rng: &mut Rng) -> Command {
    let action = rng.pick(&["a", "b"]).expect("the list is not empty").into();
    if rng.chance(30) { Command::PauseAction { action } } else { Command::ResumeAction { action } }
}

/// Drops tasks from the dead-letter list, or requeues one task. Sometimes picks a task that is not on the
/// list.
fn random_dead(rng: &mut Rng, state: &State, next: u128) -> Command {
    let dead: Vec<TaskId> = state.dead.iter().map(|(task, _)| *task).collect();
    let one = rng.pick(&dead).unwrap_or(TaskId::Single(Uuid::from_u128(7)));
    match rng.below(4) {
        0 => Command::DropDeadTasks { which: DeadSelection::Action("a".into()) },
        1 => Command::DropDeadTasks { which: DeadSelection::Tasks(vec![one]) },
        _ => Command::CreateTasks {
            tasks: vec![NewTask { requeued_from: Some(one), ..new_task(next, "a", &[]) }],
        },
    }
}

fn random_workflow(rng: &mut Rng, state: &State, next: u128) -> Command {
    let name: WorkflowName =
        rng.pick(&["deploy", "train"]).expect("the list is not empty").parse().expect("a legal name");
    match rng.below(10) {
        0 => Command::DeleteWorkflow { name, expect: Expect::Any },
        1 => Command::PauseWorkflow { name },
        2..=3 => Command::ResumeWorkflow { name },
        4 if state.rules() >= Rules::V1 => Command::ApplyLabelledWorkflow {
            apply: Box::new(crate::tests::workflows::apply_workflow(name.as_str(), u128::from(rng.below(3)))),
            labels: if rng.chance(70) { Labels::from([("a".into(), "b".into())]) } else { Labels::new() },
        },
        _ => Command::ApplyWorkflow(Box::new(ApplyWorkflow {
            definition: {
                let number = (u128::from(rng.below(3)) << 64) | (next % 100);
                random_definition(rng, number)
            },
            expect: Expect::Any,
            schedules: (0..rng.below(3)).map(|own| random_spec(rng, &name, &format!("{own}"))).collect(),
            others: Vec::new(),
            name,
        })),
    }
}

fn random_spec(rng: &mut Rng, workflow: &WorkflowName, own: &str) -> ScheduleSpec {
    let (overlap, _) = rng.pick(&Overlap::ALL).expect("the list is not empty");
    ScheduleSpec {
        cron: format!("every {}", 1 + rng.below(2)).into(),
        overlap,
        jitter: Duration::from_millis(rng.below(2) * 300),
        group: rng.chance(30).then(|| random_group(rng)),
        ..schedules::spec(&format!("{workflow}.{own}"), workflow.as_str())
    }
}

fn random_schedule(rng: &mut Rng, next: u128) -> Command {
    let workflow: WorkflowName =
        rng.pick(&["deploy", "train"]).expect("the list is not empty").parse().expect("a legal name");
    let own = rng.pick(&["0", "1", "hand"]).expect("the list is not empty");
    let schedule = ScheduleId::of_workflow(&workflow, own).expect("a legal name");
    match rng.below(8) {
        0 => Command::DeleteSchedule { schedule },
        1 => Command::PauseSchedule { schedule },
        2..=3 => Command::ResumeSchedule { schedule },
        4 => Command::TriggerSchedule { schedule, run: run_id(next) },
        _ => Command::SetSchedule {
            spec: Box::new(ScheduleSpec { of_file: false, ..random_spec(rng, &workflow, own) }),
            expect: if rng.chance(20) { Expect::Absent } else { Expect::Any },
        },
    }
}

/// Picks an id that an earlier command may have used. The run or task with that id may be live, recently
/// ended or deleted.
fn used_id(rng: &mut Rng, next: u128) -> u128 {
    let earlier = u64::try_from((next - 1_000) / 10).expect("a short history");
    1_000 + 10 * u128::from(rng.below(earlier + 1))
}

fn random_tasks(rng: &mut Rng, next: u128, live: &[TaskId]) -> Vec<NewTask> {
    let count = 1 + u128::from(rng.below(3));
    (0..count)
        .map(|place| {
            let mut task = new_task(next + place, if rng.chance(70) { "a" } else { "b" }, &[]);
            let known: Vec<TaskId> = live
                .iter()
                .copied()
                .chain((0..place).map(|p| TaskId::Single(Uuid::from_u128(next + p))))
                .collect();
            for _ in 0..rng.below(3) {
                let unknown = TaskId::Single(Uuid::from_u128(u128::MAX));
                let task_id = match rng.below(20) {
                    0 => unknown,
                    1..=4 => TaskId::Single(Uuid::from_u128(used_id(rng, next))),
                    _ => rng.pick(&known).unwrap_or(unknown),
                };
                let ended = rng.chance(50).then_some(TaskStatus::Completed);
                task.dependencies.push(Dependency { task: task_id, ended });
            }
            task.priority = Priority::from_level(1 + rng.below(5)).expect("1 to 5");
            task.timeout = Some(Duration::from_millis(500 + rng.below(4_000)));
            task.queue_timeout = rng.chance(30).then(|| Duration::from_millis(500 + rng.below(5_000)));
            task.retry = Some(random_retry(rng));
            task.run_at = rng.chance(20).then(|| Timestamp(1_000_000 + rng.below(60_000)));
            task.total_timeout = rng.chance(15).then(|| Duration::from_millis(1_000 + rng.below(8_000)));
            task.heartbeat_timeout = rng.chance(30).then(|| Duration::from_millis(500));
            task
        })
        .collect()
}

fn random_held(rng: &mut Rng, state: &State, component: &ComponentId) -> Vec<HeldAttempt> {
    let running = state.indexes.running_on(component).into_iter();
    let held = running.filter_map(|id| {
        let token = state.tasks.get(&id)?.assignment.as_ref()?.token;
        Some(HeldAttempt { task: id, token: if rng.chance(90) { token } else { Token(1) } })
    });
    let all: Vec<HeldAttempt> = held.collect();
    all.into_iter().filter(|_| rng.chance(70)).collect()
}

/// Carries out one outstanding effect, correctly or with a fault.
pub(super) fn random_effect_result(rng: &mut Rng, state: &State) -> Option<Command> {
    let owed: Vec<Effect> = outstanding(state).collect();
    Some(match rng.pick(&owed)? {
        Effect::DeliverTask { task, token, .. } | Effect::CancelAttempt { task, token, .. } => {
            let token = if rng.chance(95) { token } else { Token(token.0.saturating_sub(1)) };
            if rng.chance(70) {
                Command::CompleteTask { task, token, output: "1".into() }
            } else {
                let (failure, retryable, retry_after) =
                    (Failure::new("BROKEN", "it broke"), rng.chance(80), None);
                if state.rules() >= Rules::V1 && rng.chance(50) {
                    let output = "{\"left\":1}".into();
                    return Some(Command::FailTaskWithOutput {
                        task,
                        token,
                        failure,
                        retryable,
                        retry_after,
                        output,
                    });
                }
                Command::FailTask { task, token, failure, retryable, retry_after }
            }
        }
        Effect::Evaluate { run, point } => {
            Command::RecordEvaluation { run, point, evaluation: random_evaluation(rng, state, run, point) }
        }
        Effect::CloseSession { .. } => return None,
        Effect::DeliverMessages { component } => random_answer(rng, state, &component),
        Effect::SendMessage { run, step } => {
            let failure = Failure::new("COMPONENT_TIMEOUT", "no reply");
            let reply = if rng.chance(70) { Ok("{\"ok\":true}".into()) } else { Err(failure) };
            Command::FinishMessage { run, step, reply }
        }
        Effect::PlanSchedule { schedule } => {
            let row = state.schedules.get(&schedule).expect("the outstanding work exists");
            let stale = u64::from(rng.chance(10));
            let instant = row.after + Duration::from_millis(1 + rng.below(900));
            Command::PlanSchedule {
                schedule,
                version: row.version + stale,
                after: row.after,
                instant,
                missed: None,
            }
        }
    })
}
