//! The generated programs of durable functions, and their results without interruptions.

use fastrand::Rng;

/// The stages of a program follow each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// This many parallel steps.
    Steps(u64),
    /// In milliseconds.
    Sleep(u64),
    /// Takes the next signal. The signals carry the numbers from 1.
    Signal,
    /// A wait for a signal loses a race, so a signal that it has taken must return.
    LostRace,
    /// A child run that adds one to the value.
    Call,
    /// A step that fails until the run is retried.
    Failure,
}

pub fn stages(seed: u64) -> Vec<Stage> {
    let mut rng = Rng::with_seed(seed);
    let mut stages = Vec::from_iter((0..rng.u32(3..9)).map(|_| match rng.u32(..7) {
        0 | 1 => Stage::Steps(rng.u64(1..5)),
        2 => Stage::Sleep(rng.u64(1..800)),
        3 | 4 => Stage::Signal,
        5 => Stage::LostRace,
        _ => Stage::Call,
    }));
    if rng.u32(..3) == 0 {
        stages.extend([Stage::Failure, Stage::Steps(1)]);
    }
    stages
}

/// Adds a result to the function's value. The order of the results matters.
pub fn mix(value: u64, result: u64) -> u64 {
    (value * 31 + result + 1) % 1_000_003
}

pub fn undisturbed_result(stages: &[Stage]) -> u64 {
    let mut signals = 1..;
    stages.iter().fold(0, |value, stage| match stage {
        Stage::Steps(count) => (0..*count).fold(value, |all, branch| mix(all, value + branch)),
        Stage::Signal => mix(value, signals.next().unwrap_or_default()),
        Stage::Call => mix(value, value + 1),
        Stage::Sleep(_) | Stage::LostRace | Stage::Failure => value,
    })
}
