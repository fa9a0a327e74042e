//! A state with a clock and a log. Applies commands as log entries and measures how long each entry takes. A
//! real node also publishes the changed rows and hands them over for storage. That work happens outside of
//! the measured time.

use std::{
    collections::VecDeque,
    hint::black_box,
    time::{Duration, Instant},
};

use orc_domain::{Applied, Command, Effect, Entry, Json, State, TaskId, Timestamp, Token, apply};
use uuid::Uuid;

use crate::{readers::Readers, workflow};

/// The worker whose attempts the benchmarks complete.
pub const WORKER: &str = "bench";

pub struct Cluster {
    pub state: State,
    /// The running attempts of [`WORKER`], oldest first.
    pub attempts: VecDeque<(TaskId, Token)>,
    readers: Readers,
    rev: u64,
    clock: Timestamp,
    ids: u64,
}

impl Cluster {
    pub fn new() -> Cluster {
        let mut cluster = Cluster {
            state: State::default(),
            attempts: VecDeque::new(),
            readers: Readers::default(),
            rev: 0,
            clock: Timestamp(1_700_000_000_000),
            ids: 0,
        };
        cluster.record(vec![workflow::no_limits()]);
        cluster
    }

    /// Returns a new id. Ids increase, just like the ids that the gateway generates.
    pub fn id(&mut self) -> Uuid {
        self.ids += 1;
        let scattered = self.ids.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(32);
        Uuid::from_u64_pair(self.ids, scattered)
    }

    /// Advances the clock. Each log entry also advances it by one millisecond.
    pub fn pass(&mut self, time: Duration) {
        self.clock = self.clock + time;
    }

    /// Applies one log entry and returns the elapsed time. A rejected command aborts the benchmark.
    pub fn record(&mut self, commands: Vec<Command>) -> Duration {
        self.rev += 1;
        self.pass(Duration::from_millis(1));
        let (rev, proposed_at) = (self.rev, self.clock);
        let entry = |command: Command| Entry { rev, proposed_at, proposal: command.into() };
        let entries: Vec<Entry> = commands.into_iter().map(entry).collect();
        let mut applied: Vec<Applied> = Vec::with_capacity(entries.len());
        let began = Instant::now();
        for entry in &entries {
            applied.push(black_box(apply(&mut self.state, entry)));
        }
        let took = began.elapsed();
        applied.into_iter().for_each(|applied| self.hear(applied));
        self.readers.show(&mut self.state);
        took
    }

    fn hear(&mut self, applied: Applied) {
        if let Err(rejection) = applied.outcome.result {
            panic!("a command was refused: {rejection}");
        }
        for effect in applied.effects {
            match effect {
                Effect::DeliverTask { component, task, token } if component.as_str() == WORKER => {
                    self.attempts.push_back((task, token));
                }
                _ => {}
            }
        }
    }

    /// Returns the commands that complete the worker's `count` oldest attempts.
    pub fn results(&mut self, count: usize) -> Vec<Command> {
        let output = || Json::from(r#"{"text":"hello","length":5}"#);
        let attempts = self.attempts.drain(..count);
        attempts.map(|(task, token)| Command::CompleteTask { task, token, output: output() }).collect()
    }

    /// Completes all attempts of the worker.
    pub fn finish(&mut self) {
        while !self.attempts.is_empty() {
            let results = self.results(self.attempts.len());
            self.record(results);
        }
    }
}
