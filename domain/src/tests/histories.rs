//! Applies random command histories and checks invariants. Replicas must agree, and a rejected command must
//! change nothing except the clock. Every live task must have exactly one wake-up condition. The emitted
//! effects must match the outstanding effects, and all work must end.
//!
//! A failure prints its seed. `SEED=n` replays that history, and `HISTORIES=n` sets the number of histories.

extern crate std;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
};
use std::{env, println};

use crate::{
    state::indexes::Indexes,
    tests::{
        models::Models,
        random::{Rng, random_command, random_effect_result},
        random_runs::random_outside,
        store::Store,
        *,
    },
};

const HISTORIES: u64 = 1_000;
const COMMANDS: usize = 250;

/// Two replicas of one log. `stable` never restarts, and `other` sometimes restarts from its disk.
pub(super) struct Replicas {
    pub(super) stable: State,
    other: State,
    disk: Store,
    rev: u64,
    pub(super) clock: Timestamp,
    emitted: BTreeSet<Effect>,
    /// The last version of each state key.
    versions: BTreeMap<StateKey, u64>,
    models: Models,
}

fn rows(state: &State) -> String {
    let tables = (state.runs.iter().collect::<Vec<_>>(), state.tasks.iter().collect::<Vec<_>>());
    let more = (state.components.iter().collect::<Vec<_>>(), state.keys.iter().collect::<Vec<_>>());
    let foreach_items = state.foreach_items.iter().collect::<Vec<_>>();
    let dead = state.dead.iter().collect::<Vec<_>>();
    let definitions = state.definitions.iter().map(|(id, _)| *id).collect::<Vec<_>>();
    let labels = state.run_labels.iter().collect::<Vec<_>>();
    let workflows =
        (state.workflows.iter().collect::<Vec<_>>(), labels, state.schedules.iter().collect::<Vec<_>>());
    let outputs = state.outputs.iter().collect::<Vec<_>>();
    let snapshots = (state.snapshots.iter().collect::<Vec<_>>(), state.saved.iter().collect::<Vec<_>>());
    let messages =
        (state.messages.iter().collect::<Vec<_>>(), state.dead_messages.iter().collect::<Vec<_>>());
    let Meta { seq, token, paused_actions, stuck, .. } = &state.meta;
    format!(
        "{tables:?} {more:?} {workflows:?} {foreach_items:?} {definitions:?} {dead:?} {outputs:?} {snapshots:?} {messages:?} {seq} {token:?} {paused_actions:?} {stuck:?}"
    )
}

impl Replicas {
    pub(super) fn new() -> Self {
        Replicas {
            stable: State::default(),
            other: State::default(),
            disk: Store::default(),
            rev: 0,
            clock: Timestamp(1_000_000),
            emitted: BTreeSet::new(),
            versions: BTreeMap::new(),
            models: Models::default(),
        }
    }

    pub(super) fn apply(&mut self, proposal: Proposal) -> Outcome {
        self.rev += 1;
        let entry = Entry { rev: self.rev, proposed_at: self.clock, proposal };
        let seq = self.stable.meta.seq;
        let one = apply(&mut self.stable, &entry);
        if one.outcome.result.is_err() || one.outcome.replayed {
            // The other replica has not applied the entry yet.
            assert_eq!(rows(&self.other), rows(&self.stable), "a rejected command changes nothing but time");
        }
        let other = apply(&mut self.other, &entry);
        assert_eq!(one.outcome, other.outcome, "replicas answer alike");
        assert_eq!(one.effects, other.effects, "replicas emit the same effects");
        assert_eq!(self.stable.meta, self.other.meta);
        self.check_effects(one.effects, entry.proposal.command == Command::AdvanceTime);
        check_wake_ups(&self.stable);
        self.check_versions(seq);
        one.outcome
    }

    /// Checks that the versions of a state key are consecutive, even within one log entry. Gaps are allowed
    /// only after a deletion or a restore.
    fn check_versions(&mut self, seq: u64) {
        let events = &self.stable.journal.events;
        let new = events.iter().rev().take_while(|recorded| recorded.seq > seq).count();
        for recorded in &events[events.len() - new..] {
            if let Event::StateChanged(KeyChange { key, old, version, .. }) = &recorded.event {
                let before = self.versions.insert(key.clone(), *version).unwrap_or(0);
                let may_skip = old.is_none() || !self.stable.version_gaps().is_empty();
                assert!(*version == before + 1 || may_skip && *version > before, "of {key}");
            }
        }
        self.models.watch(&events[events.len() - new..], &self.stable);
    }

    fn check_effects(&mut self, effects: Vec<Effect>, advances: bool) {
        let pending: BTreeSet<Effect> = outstanding(&self.stable).collect();
        // Skip this check for `AdvanceTime`. That command may handle several deadlines, and a later deadline
        // may make the effect of an earlier one obsolete.
        for effect in effects.iter().filter(|_| !advances) {
            let lasting = matches!(
                effect,
                Effect::DeliverTask { .. } | Effect::Evaluate { .. } | Effect::SendMessage { .. }
            );
            // An effect is also obsolete if its step or run has ended. Both can start and end within one log
            // entry if a join or a related run stops them.
            let over = match effect {
                Effect::Evaluate { run, point: EvalPoint::Step(step) }
                | Effect::SendMessage { run, step } => self
                    .stable
                    .runs
                    .get(run)
                    .is_none_or(|run| run.steps[usize::from(*step)].status.is_terminal()),
                Effect::Evaluate { run, .. } => !self.stable.runs.contains(run),
                _ => false,
            };
            assert!(
                !lasting || over || pending.contains(effect),
                "{effect:?} was emitted but is not outstanding"
            );
        }
        self.emitted.extend(effects);
        self.emitted.retain(|effect| pending.contains(effect));
        assert_eq!(self.emitted, pending, "every outstanding effect was emitted");
    }

    pub(super) fn restart_other(&mut self) {
        self.disk.drain(&mut self.other);
        let loaded = self.disk.load();
        assert_eq!(rows(&loaded), rows(&self.other));
        self.other = loaded;
    }

    pub(super) fn agree(&self) {
        assert_eq!(rows(&self.stable), rows(&self.other), "replicas hold the same rows");
        assert_eq!(self.stable.indexes, self.other.indexes);
        assert_eq!(self.stable.indexes, Indexes::of(&self.stable), "indexes are functions of rows");
    }
}

fn check_wake_ups(state: &State) {
    assert_eq!(state.stuck(), Vec::<String>::new());
    for (id, task) in state.tasks.iter() {
        assert!(state.indexes.has_wake_up(state, task), "task {id} has exactly one wake-up: {task:?}");
    }
    let counts = state.counts();
    assert!(counts.tasks_running <= state.config().tasks_running_max as usize);
    check_run_slots(state);
    assert!(state.dead.len() <= state.config().tasks_dead_max as usize);
    check_backlog(state);
    for (_, component) in state.components.iter() {
        let running = state.indexes.running_on(&component.id).len();
        assert!(running <= component.slots as usize, "{running} attempts on {} slots", component.slots);
    }
}

/// Checks that `maxConcurrentWorkflows` is respected, not counting runs that are being stopped. Also checks
/// that suspended runs and their children execute nothing.
fn check_run_slots(state: &State) {
    let goes_on = |run: &RunId| state.runs.get(run).is_some_and(|run| !run.is_winding_down());
    assert!(state.executing_runs().filter(goes_on).count() <= state.config().runs_active_max as usize);
    for (id, run) in state.runs.iter().filter(|(_, run)| run.status == RunStatus::Waiting) {
        let is_busy = |step: &Step| step.status == StepStatus::Evaluating && step.output.is_none();
        assert!(!run.steps.iter().any(is_busy), "{id}: {run:?}");
        let mut children = state.indexes.children(id).filter_map(|child| state.runs.get(&child));
        let at_work = children.find(|child| child.status.is_executing() || child.status == RunStatus::Woken);
        assert!(at_work.is_none(), "{id} waits for {at_work:?}");
    }
}

/// Checks that each action's counters agree with its tasks.
fn check_backlog(state: &State) {
    let (mut queued, mut running) = (0, 0);
    for (action, backlog) in state.backlog() {
        let ready = state.tasks.iter().map(|(_, task)| task);
        let waits = |task: &&Task| task.status == TaskStatus::Queued && !task.held;
        let ready = ready.filter(|task| task.action == action).filter(waits);
        assert_eq!(backlog.oldest, ready.map(|task| task.ready_at).min(), "of {action}");
        queued += backlog.queued - backlog.held;
        running += backlog.running;
    }
    let counts = state.counts();
    assert_eq!((queued as usize, running as usize), (counts.tasks_queued, counts.tasks_running));
}

/// Stops injecting faults and carries out all outstanding effects, so that every run and task can end.
pub(super) fn finish(rng: &mut Rng, replicas: &mut Replicas) {
    for run in replicas.stable.runs.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
        replicas.apply(Command::ResumeRun { run }.into());
    }
    for command in finishing(&replicas.stable) {
        replicas.apply(command.into());
    }
    for round in 0..100_000 {
        if replicas.stable.runs.is_empty() && replicas.stable.tasks.is_empty() {
            return;
        }
        // A restored run pauses only when it reaches work that it may repeat.
        let is_asking = |run: &&Run| run.status == RunStatus::Paused && run.lost_work.is_some();
        let asking = replicas.stable.runs.iter().map(|(_, run)| run).find(is_asking).map(|run| run.id);
        if let Some(run) = asking {
            replicas.apply(Command::ResumeRun { run }.into());
        }
        let result = random_effect_result(rng, &replicas.stable).filter(|_| round % 8 < 6);
        let command = result.unwrap_or_else(|| {
            let runs: Vec<RunId> = replicas.stable.runs.iter().map(|(id, _)| *id).collect();
            match replicas.stable.next_due() {
                Some(due) if rng.chance(50) => {
                    replicas.clock = due.max(replicas.clock);
                    Command::AdvanceTime
                }
                _ => {
                    let run = rng.pick(&runs).unwrap_or(run_id(0));
                    random_outside(rng, &replicas.stable, run)
                }
            }
        });
        replicas.apply(command.into());
    }
    panic!("work does not end: {}", rows(&replicas.stable));
}

fn history(seed: u64) -> (usize, usize) {
    let mut rng = Rng(seed);
    let mut replicas = Replicas::new();
    let limits = ClusterConfig {
        runs_active_max: 4,
        tasks_running_max: 5,
        tasks_dead_max: 3,
        messages_dead_max: 3,
        messages_waiting_max: 100,
        snapshots_max: 5,
        snapshots_kept: 2,
        message_timeout: Duration::from_secs(2),
        ..ClusterConfig::default()
    };
    replicas.apply(Command::Configure(Box::new(limits)).into());
    // Some histories begin with the newest rules, some switch to them, and some keep the oldest.
    let raised_at = [Some(0), Some(COMMANDS / 2), None][rng.below(3) as usize];
    let mut refused = 0;
    for place in 0..COMMANDS {
        replicas.clock = Timestamp(replicas.clock.0 + rng.below(200));
        if rng.chance(5) {
            replicas.clock = Timestamp(replicas.clock.0.saturating_sub(rng.below(5_000)));
        }
        let next = 1_000 + 10 * place as u128;
        let result = if rng.chance(45) { random_effect_result(&mut rng, &replicas.stable) } else { None };
        let command = result.unwrap_or_else(|| random_command(&mut rng, &replicas.stable, next));
        let key = IdempotencyKey([rng.below(40) as u8; 16]);
        let idempotency = rng.chance(10).then(|| Idempotency { key, request: rng.below(3) });
        let stale = is_stale(&replicas.stable, &command);
        let outcome = replicas.apply(Proposal { command, idempotency });
        assert!(!stale || outcome.replayed || outcome.result.is_err(), "an older token changes nothing");
        refused += usize::from(outcome.result.is_err());
        if raised_at == Some(place) {
            replicas.apply(Command::RaiseRules { to: Rules::LATEST }.into());
        }
        if rng.chance(10) {
            replicas.restart_other();
        }
        if rng.chance(10) {
            replicas.agree();
        }
    }
    finish(&mut rng, &mut replicas);
    replicas.agree();
    (replicas.rev as usize, refused)
}

fn is_stale(state: &State, command: &Command) -> bool {
    match command {
        Command::CompleteTask { task, token, .. }
        | Command::FailTask { task, token, .. }
        | Command::FailTaskWithOutput { task, token, .. }
        | Command::ExpireHeartbeat { task, token } => {
            !state.tasks.get(task).is_some_and(|task| task.is_current(*token))
        }
        _ => false,
    }
}

pub(super) struct SeedReporter(pub(super) u64);

impl Drop for SeedReporter {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("failed at SEED={}", self.0);
        }
    }
}

const PARTS: u64 = 32;

/// An unoptimized build needs minutes for all `count` seeds, so they form 32 parts. `HISTORIES_PART` names one of them,
/// or `all`. `SEED` selects a single seed instead, and `HISTORIES` a number of seeds.
pub(super) fn seeds(count: u64) -> core::ops::Range<u64> {
    let number = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let length = count.div_ceil(PARTS);
    match (number("SEED"), number("HISTORIES"), env::var("HISTORIES_PART").as_deref()) {
        (Some(seed), ..) => seed..seed + 1,
        (_, Some(count), _) => 0..count,
        (.., Ok("all")) => 0..length * PARTS,
        (.., Ok(text)) => {
            let part = text.parse::<u64>().ok().filter(|part| (1..=PARTS).contains(part));
            let end = part.expect("HISTORIES_PART is `all`, or a number from 1 to 32") * length;
            end - length..end
        }
        (.., Err(_)) => 0..length,
    }
}

/// Whether the chosen seeds must exercise the rare cases of a generator. A single seed or a later part need not.
pub(super) fn must_cover() -> bool {
    seeds(PARTS).start == 0 && env::var_os("SEED").is_none()
}

#[test]
fn random_histories_preserve_all_invariants() {
    let seeds = seeds(HISTORIES);
    let (mut commands, mut refused) = (0, 0);
    for seed in seeds.clone() {
        let reporter = SeedReporter(seed);
        let (applied, rejected) = history(seed);
        commands += applied;
        refused += rejected;
        drop(reporter);
    }
    println!("{} histories, {commands} commands, {refused} refused", seeds.end - seeds.start);
    assert!(refused > 0 && refused < commands / 2, "some commands are rejected, but fewer than half");
}
