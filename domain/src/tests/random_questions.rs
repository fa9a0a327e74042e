//! Random histories in which tasks ask, park and meet a busy model among all other commands. Besides the usual
//! invariants, no question is stranded, waiting uses no attempt, and no decision counts with a wrong digest.

use crate::tests::{
    histories::{Replicas, SeedReporter, finish, must_cover, seeds},
    questions::{question, shown},
    random::{Rng, random_command, random_effect_result},
    *,
};

const WRONG_DIGEST: &str = "0";

#[test]
fn random_questions_preserve_all_invariants() {
    let mut continued = 0;
    for seed in seeds(256) {
        let _reporter = SeedReporter(seed);
        continued += history(&mut Rng(seed), false).continued;
    }
    assert!(continued > 0 || !must_cover(), "some parked tasks continue");
}

#[test]
fn random_outages_of_a_model_preserve_all_invariants() {
    let mut paused = 0;
    for seed in seeds(256) {
        let _reporter = SeedReporter(seed);
        paused += history(&mut Rng(seed), true).paused;
    }
    assert!(paused > 0 || !must_cover(), "some tasks wait for their model");
}

struct Counts {
    /// How many parked tasks were assigned again.
    continued: usize,
    /// How many attempts were withdrawn for a busy model.
    paused: usize,
}

fn history(rng: &mut Rng, has_outages: bool) -> Counts {
    let (mut replicas, mut continued, mut paused) = (Replicas::new(), 0, 0);
    let limits = ClusterConfig { runs_active_max: 3, tasks_running_max: 5, ..ClusterConfig::default() };
    let start = [Command::RaiseRules { to: Rules::LATEST }, Command::Configure(limits.into())];
    for command in start.into_iter().chain(finishing(&replicas.stable)) {
        replicas.apply(command.into());
    }
    for next in (1_000..4_000).step_by(10) {
        replicas.clock = Timestamp(replicas.clock.0 + rng.below(100));
        if has_outages && rng.chance(10) {
            paused += usize::from(meet_busy_model(rng, &mut replicas).is_some());
        }
        let state = &replicas.stable;
        let command = match rng.below(10) {
            0..4 => ask_or_park(rng, state),
            4 => decision(rng, state),
            5..7 => random_effect_result(rng, state),
            _ => None,
        };
        let command = command.unwrap_or_else(|| random_command(rng, state, next));
        let is_wrong =
            matches!(&command, Command::DecideShown(decision) if &*decision.digest == WRONG_DIGEST);
        let parked = state.tasks.iter().filter(|(_, task)| task.is_parked());
        let parked: Vec<_> = parked.map(|(id, task)| (*id, task.attempts, task.failures)).collect();
        assert!(replicas.apply(command.into()).result.is_err() || !is_wrong);
        for (id, attempts, failures) in parked {
            let task = replicas.stable.tasks.get(&id);
            if let Some(task) = task.filter(|task| task.assignment.is_some() && task.failures == failures) {
                assert_eq!(task.attempts, attempts, "of {id}");
                continued += 1;
            }
        }
        check_parked(&replicas.stable);
        if rng.chance(10) {
            replicas.restart_other();
        }
    }
    finish(rng, &mut replicas);
    replicas.agree();
    Counts { continued, paused }
}

/// Lets a running attempt report a busy model. Returns `None` unless the attempt was withdrawn.
fn meet_busy_model(rng: &mut Rng, replicas: &mut Replicas) -> Option<()> {
    let running = replicas.stable.tasks.iter().filter_map(|(id, task)| {
        Some((*id, task.assignment.as_ref()?.token, task.attempts, task.failures, task.withdrawn_count))
    });
    let (id, token, attempts, failures, withdrawn_count) = rng.pick(&running.collect::<Vec<_>>())?;
    let failure = Failure::new("MODEL_BUSY", "it is overloaded");
    let retry_after = rng.chance(30).then(|| Duration::from_millis(rng.below(20_000)));
    replicas.apply(Command::FailTask { task: id, token, failure, retryable: true, retry_after }.into());
    let task = replicas.stable.tasks.get(&id).filter(|task| task.withdrawn_count > withdrawn_count)?;
    assert_eq!((task.attempts + 1, task.failures), (attempts, failures), "of {id}");
    assert!(task.assignment.is_none() && task.retry_at.is_some(), "{task:?}");
    Some(())
}

fn step_of(state: &State, task: TaskId) -> Option<&Step> {
    let (run, place) = task.step()?;
    state.runs.get(&run)?.steps.get(usize::from(place))
}

fn ask_or_park(rng: &mut Rng, state: &State) -> Option<Command> {
    let running = state
        .tasks
        .iter()
        .filter_map(|(id, task)| Some((*id, task.assignment.as_ref()?.token, step_of(state, *id)?)));
    let (task, token, step) = rng.pick(&running.collect::<Vec<_>>())?;
    if step.questions.is_some() && rng.chance(50) {
        let failure = Failure::new(TASK_PARKED, "it waits");
        return Some(Command::FailTask { task, token, failure, retryable: false, retry_after: None });
    }
    let (key, timeout) = (rng.below(5).to_string(), Duration::from_millis(rng.below(3_000)));
    Some(Command::AskQuestion(AskQuestion { timeout, ..question(task, token, &key) }.into()))
}

fn decision(rng: &mut Rng, state: &State) -> Option<Command> {
    let (run, step) = rng.pick(&state.approvals((run_id(0), 0), usize::MAX))?;
    let waiting = step_of(state, TaskId::Step(run, step))?;
    let (number, request) = match waiting.work.as_deref() {
        Some(Work::Approval(request)) => (None, request),
        _ => rng
            .pick(&waiting.open_questions().collect::<Vec<_>>())
            .map(|(number, open)| (Some(number), &open.request))?,
    };
    let digest = if rng.chance(80) { request.digest() } else { WRONG_DIGEST.into() };
    Some(Command::DecideShown(
        ShownDecision { run, step, digest, approved: rng.chance(70), ..shown(number) }.into(),
    ))
}

fn check_parked(state: &State) {
    for (id, task) in state.tasks.iter() {
        let Some(step) = step_of(state, *id) else { continue };
        assert_eq!(task.is_parked(), step.is_parked(), "of {id}");
        assert!(!task.is_parked() || (task.assignment.is_none() && step.wakes_at.is_some()), "{task:?}");
    }
}
