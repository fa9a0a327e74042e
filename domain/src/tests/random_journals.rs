//! Random histories in which tasks write journals, wait, call and park among all other commands. Besides the usual
//! invariants, no entry is lost or changed, each wait has its cause, and a parked task has read its journal.

use alloc::collections::BTreeMap;

use crate::tests::{
    histories::{Replicas, SeedReporter, finish, must_cover, seeds},
    journals::{New, ask, begun, call, command, done, function, restart, signal, sleep, writing},
    random::{Rng, random_command, random_effect_result},
    *,
};

#[test]
fn random_journals_preserve_all_invariants() {
    let mut ended_waits = 0;
    for seed in seeds(256) {
        let _reporter = SeedReporter(seed);
        ended_waits += history(&mut Rng(seed));
    }
    assert!(ended_waits > 0 || !must_cover(), "some waits end");
}

/// Returns the number of waits that have ended.
fn history(rng: &mut Rng) -> usize {
    let (mut replicas, mut known, mut sent) = (Replicas::new(), BTreeMap::new(), Vec::new());
    let limits = ClusterConfig { runs_active_max: 3, tasks_running_max: 5, ..ClusterConfig::default() };
    let start = [Command::RaiseRules { to: Rules::LATEST }, Command::Configure(limits.into())];
    for command in start.into_iter().chain(finishing(&replicas.stable)) {
        replicas.apply(command.into());
    }
    for next in (1_000..4_000).step_by(10) {
        replicas.clock = Timestamp(replicas.clock.0 + rng.below(100));
        let state = &replicas.stable;
        let grace = rng.chance(50).then(|| Duration::from_millis(rng.below(3_000)));
        let chosen = match rng.below(20) {
            0 => Some(create_run(next, &function(next, grace))),
            1..8 => act(rng, state),
            8 => rng.pick(&sent),
            9..12 => from_outside(rng, state),
            12..14 => random_effect_result(rng, state),
            14 => Some(Command::AdvanceTime),
            15 if rng.chance(5) => Some(Command::StartFromBackup { token_min: state.meta.token }),
            _ => None,
        };
        let command = chosen.unwrap_or_else(|| random_command(rng, state, next));
        let (is_repeated, seq) = (sent.contains(&command), state.meta.seq);
        sent.extend(matches!(command, Command::Journal(_)).then(|| command.clone()));
        replicas.apply(command.into());
        assert!(!is_repeated || replicas.stable.meta.seq == seq, "a repeated write changes nothing");
        check(&replicas.stable, &mut known);
        if rng.chance(10) {
            replicas.restart_other();
        }
    }
    let is_end = |event: &JournalEvent| {
        matches!(event, JournalEvent::Changed { change: JournalChange::WaitEnded { .. }, .. })
    };
    let events = replicas.stable.journal.events.iter();
    let ended_waits =
        events.filter(|found| matches!(&found.event, Event::Journal(event) if is_end(event))).count();
    finish(rng, &mut replicas);
    replicas.agree();
    ended_waits
}

/// A command of a worker that executes a function.
fn act(rng: &mut Rng, state: &State) -> Option<Command> {
    let running = state.tasks.iter().filter_map(|(id, task)| Some((*id, task.assignment.as_ref()?.token)));
    let (task, token) = rng.pick(&Vec::from_iter(running))?;
    let end =
        |result| Some(Command::EndAttempt(Box::new(AttemptEnd { task, token, result, was_in_time: None })));
    let length = state.journal_of(task).map_or(0, |journal| journal.length);
    match rng.below(20) {
        0..8 if length > 0 => end(AttemptResult::Parked { seen: length - u32::from(rng.chance(20)) }),
        8 if length > 0 => end(AttemptResult::Diverged(Failure::new("JOURNAL_DIVERGED", "other code"))),
        9 => Some(command(writing(state, task, vec![restart()], &[]))),
        10 => end(AttemptResult::Failed(FailureReport {
            no_verdict: Some(NoVerdict::Unfit(Unfit::Code)),
            ..FailureReport::permanent(Failure::new("INVALID_PAYLOAD", "other code"))
        })),
        _ => {
            let dropped = Vec::from_iter((1..=length).filter(|_| rng.chance(10)));
            let entries = (0..=rng.below(3)).map(|_| random_entry(rng)).collect();
            Some(command(writing(state, task, entries, &dropped)))
        }
    }
}

fn random_entry(rng: &mut Rng) -> New {
    let time = Duration::from_millis(rng.below(3_000));
    match rng.below(7) {
        0 => sleep(time),
        1 => signal(["add", "remove"][rng.below(2) as usize], Some(time)),
        2 | 3 => call("work"),
        4 => ask(time),
        5 => begun(),
        _ => done("1"),
    }
}

fn from_outside(rng: &mut Rng, state: &State) -> Option<Command> {
    let with_journal =
        state.runs.iter().filter(|(_, run)| run.steps.iter().any(|step| step.journal.is_some()));
    let run = rng.pick(&Vec::from_iter(with_journal.map(|(id, _)| *id)))?;
    Some(match rng.below(8) {
        0 => Command::CancelRun { run, reason: "enough".into() },
        1 => Command::PauseRun { run },
        2..4 => Command::ResumeRun { run },
        4 => Command::DecideShown(
            ShownDecision { run, ..questions::shown(Some(1 + rng.below(3) as u32)) }.into(),
        ),
        side => {
            Command::SignalRun { run, name: ["add", "remove"][side as usize % 2].into(), data: "1".into() }
        }
    })
}

fn check(state: &State, known: &mut BTreeMap<EntryKey, JournalEntry>) {
    for (run, place, step) in state
        .runs
        .iter()
        .flat_map(|(_, run)| (0..).zip(&run.steps).map(move |(place, step)| (run, place, step)))
    {
        let (id, Some(journal)) = (TaskId::Step(run.id, place), &step.journal) else { continue };
        for key in journal.keys_after(0) {
            let entry = state.journal_entries.latest(&key).expect("no entry is lost");
            assert_eq!(known.entry(key).or_insert_with(|| entry.clone()), entry);
        }
        assert_eq!(journal.keys_after(0).count(), (journal.length - journal.discarded) as usize);
        assert_eq!(state.tasks.get(&id).is_some_and(Task::is_parked), step.is_parked(), "of {id}");
        for wait in &journal.waits {
            let has_cause = match &wait.awaited {
                Awaited::Call { run, .. } => state.runs.contains(run),
                Awaited::Question(number) => step.open_question(*number).is_some(),
                Awaited::Timer | Awaited::Signal(_) => step.wakes_at.is_some_and(|at| Some(at) <= wait.until),
            };
            assert!(has_cause, "{id}: {wait:?}");
        }
    }
}
