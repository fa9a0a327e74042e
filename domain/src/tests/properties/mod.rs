//! Properties of random histories, one per file. Each file also has a test that injects a bug and expects the
//! property to fail. `SEED=n` replays one history, and `HISTORIES=n` sets the number of histories.

extern crate std;

use alloc::{format, string::String, vec::Vec};
use std::println;

use crate::tests::{
    histories::seeds,
    random::{Rng, random_command, random_effect_result},
    random_runs::{awaited_from_outside, random_definition_of},
    *,
};

mod p07_one_end;
mod p08_nothing_stuck;
mod p09_needs_first;
mod p10_limits_hold;
mod p11_results_count_once;
mod p12_attempts_are_exact;
mod p13_the_urgent_first;
mod p14_never_early;
mod p15_nothing_starts_after_a_stop;
mod p16_decided_once;

/// The number of runs used to check each property.
const RUNS: usize = 10_000;
/// The number of runs in one history.
const RUNS_OF_ONE: usize = 40;

/// An applied command with its results.
pub(super) struct AppliedCommand<'a> {
    pub(super) command: &'a Command,
    pub(super) outcome: &'a Result<Answer, Rejection>,
    pub(super) events: &'a [Arc<Recorded>],
    /// The state after the command.
    pub(super) state: &'a State,
}

/// A property that is checked over one history.
pub(super) trait Property: Default {
    /// Checks one command. An error describes the violation.
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String>;

    /// Checks the end of the history, when all work should have ended.
    fn end(&mut self, _: &State) -> Result<(), String> {
        Ok(())
    }
}

/// An injected bug. Given a state, the function returns the events that a broken rule would record.
pub(super) type Plant = fn(&State, &mut Rng) -> Vec<Event>;

struct History<P> {
    state: State,
    clock: Timestamp,
    rev: u64,
    property: P,
    plant: Option<Plant>,
    rng: Rng,
}

impl<P: Property> History<P> {
    fn new(seed: u64, plant: Option<Plant>) -> Self {
        History {
            state: state_under(if seed % 4 == 3 { Rules::V0 } else { Rules::LATEST }),
            clock: Timestamp(1_000_000),
            rev: 0,
            property: P::default(),
            plant,
            rng: Rng(seed),
        }
    }

    fn apply(&mut self, command: Command) -> Result<(), String> {
        self.rev += 1;
        let entry = Entry { rev: self.rev, proposed_at: self.clock, proposal: command.clone().into() };
        self.state.journal.events.clear();
        let applied = apply(&mut self.state, &entry);
        if let Some(plant) = self.plant.filter(|_| self.rng.chance(5)) {
            let wrong = plant(&self.state, &mut self.rng);
            crate::apply::record_events_of_broken_rule(&mut self.state, wrong);
        }
        let events = core::mem::take(&mut self.state.journal.events);
        let outcome = &applied.outcome.result;
        self.property.watch(&AppliedCommand {
            command: &command,
            outcome,
            events: &events,
            state: &self.state,
        })
    }

    fn whole(&mut self) -> Result<(), String> {
        let limits = ClusterConfig { runs_active_max: 6, tasks_running_max: 8, ..ClusterConfig::default() };
        self.apply(Command::Configure(Box::new(limits)))?;
        let mut next = 1_000_u128;
        let mut runs = 0;
        while runs < RUNS_OF_ONE {
            next += 10;
            self.clock = Timestamp(self.clock.0 + self.rng.below(200));
            let command = match self.rng.below(100) {
                0..8 => {
                    runs += 1;
                    let steps = 1 + if self.rng.chance(30) { self.rng.below(50) } else { self.rng.below(8) };
                    let number = u128::from(self.rng.below(20)) << 64 | next;
                    let steps = StepIx::try_from(steps).expect("at most 50");
                    create_run(next, &random_definition_of(&mut self.rng, number, steps))
                }
                8..60 => {
                    let result = random_effect_result(&mut self.rng, &self.state);
                    result.unwrap_or(Command::AdvanceTime)
                }
                _ => random_command(&mut self.rng, &self.state, next),
            };
            self.apply(command)?;
        }
        self.finish()?;
        self.property.end(&self.state)
    }

    /// Stops injecting faults and carries out all outstanding effects, so that every run and task can end.
    fn finish(&mut self) -> Result<(), String> {
        for command in finishing(&self.state) {
            self.apply(command)?;
        }
        for round in 0..200_000 {
            let runs: Vec<RunId> = self.state.runs.iter().map(|(id, _)| *id).collect();
            if runs.is_empty() && self.state.tasks.is_empty() {
                return Ok(());
            }
            let run = self.rng.pick(&runs).unwrap_or(run_id(0));
            let command = match (round % 8, random_effect_result(&mut self.rng, &self.state)) {
                (0..6, Some(result)) => result,
                (6, _) => Command::ResumeRun { run },
                _ => match (awaited_from_outside(&self.state), self.state.next_due()) {
                    (Some(command), _) if self.rng.chance(50) => command,
                    (_, Some(due)) => {
                        self.clock = due.max(self.clock);
                        Command::AdvanceTime
                    }
                    (command, None) => command.unwrap_or(Command::AdvanceTime),
                },
            };
            self.apply(command)?;
        }
        Err(format!("{} runs and {} tasks do not end", self.state.runs.len(), self.state.tasks.len()))
    }
}

/// Checks that the property holds in [`RUNS`] random runs.
pub(super) fn holds<P: Property>() {
    for seed in seeds(RUNS.div_ceil(RUNS_OF_ONE) as u64) {
        if let Err(broken) = History::<P>::new(seed, None).whole() {
            println!("failed at SEED={seed}");
            panic!("{broken}");
        }
    }
}

/// Injects a bug and checks that the property detects it within a few histories. Returns the violation.
pub(super) fn breaks<P: Property>(plant: Plant) -> String {
    for seed in 0..20 {
        // The injected bug may also trigger an assertion in the state machine. Such a panic does not count as
        // detecting the bug.
        let history = || History::<P>::new(seed, Some(plant)).whole();
        let hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(|_| {}));
        let found = std::panic::catch_unwind(history);
        std::panic::set_hook(hook);
        if let Ok(Err(broken)) = found {
            return broken;
        }
    }
    panic!("no property was broken");
}
