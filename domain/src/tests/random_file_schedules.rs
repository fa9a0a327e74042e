//! Random histories of a repository's schedules: commits, pauses, and the leader's work on occurrences. The oracle
//! follows the commands, and never reads the repository's row.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::{
    commits::{REPO, connected},
    deliveries::{finish, receive, send, start},
    histories::{SeedReporter, must_cover, seeds},
    random::Rng,
    *,
};

const HISTORIES: u64 = 320;
const COMMANDS: u128 = 200;
const PATHS: [&str; 2] = [".orc/ci.yaml", ".orc/nightly.yaml"];
const CRONS: [&str; 2] = ["* * * * *", "*/2 * * * *"];

struct History {
    cluster: Cluster,
    rng: Rng,
    /// The cron expression and the next occurrence of each file's schedule.
    schedules: BTreeMap<&'static str, (&'static str, Occurrence)>,
    paused: BTreeSet<&'static str>,
    /// The delivery of each file's pending occurrence, and whether it has a run.
    pending: BTreeMap<&'static str, (Text, bool)>,
    /// The last delivery that a pause has dropped. The leader may still be working on it.
    dropped: Text,
}

#[test]
fn a_paused_schedule_starts_no_run_until_it_is_resumed() {
    let mut has_dropped = false;
    for seed in seeds(HISTORIES) {
        let _reporter = SeedReporter(seed);
        let mut history = History {
            cluster: connected(),
            rng: Rng(seed),
            schedules: BTreeMap::new(),
            paused: BTreeSet::new(),
            pending: BTreeMap::new(),
            dropped: Text::default(),
        };
        history.commit();
        for number in 1..=COMMANDS {
            history.act(number);
            history.check();
        }
        has_dropped |= !history.dropped.is_empty();
    }
    assert!(!must_cover() || has_dropped);
}

fn key(path: &str) -> FileScheduleKey {
    FileScheduleKey { path: path.into(), trigger: "cron-1".into() }
}

impl History {
    fn act(&mut self, number: u128) {
        let path = self.rng.pick(&PATHS).expect("there are files");
        match self.rng.below(100) {
            0..8 => self.commit(),
            8 => {
                // The default branch is renamed, and has no commit for a moment.
                self.schedules.clear();
                send(&mut self.cluster, IntakeCommand::SetSchedules { sha: None, schedules: Vec::new() });
            }
            9..21 => self.pause(path),
            21..37 => self.resume(path),
            37..62 => self.queue(path, number),
            62..72 => self.start_file(path, number),
            72..82 => {
                if let Some((id, _)) = self.pending.remove(path) {
                    send(&mut self.cluster, finish(&id, HeadChange::Keep));
                }
            }
            _ => self.cluster.pass(Duration::from_secs(self.rng.below(20))),
        }
    }

    fn occurrence(&mut self) -> Occurrence {
        let instant = self.cluster.clock + Duration::from_secs(1 + self.rng.below(10));
        Occurrence { instant, due_at: instant }
    }

    fn commit(&mut self) {
        let (earlier, mut schedules) = (core::mem::take(&mut self.schedules), Vec::new());
        for path in PATHS {
            if self.rng.chance(15) {
                self.paused.remove(path);
                continue;
            }
            let (cron, next) = (CRONS[usize::from(self.rng.chance(20))], self.occurrence());
            let unchanged = earlier.get(path).copied().filter(|(known, _)| *known == cron);
            self.schedules.insert(path, unchanged.unwrap_or((cron, next)));
            schedules.push(FileSchedule {
                key: key(path),
                cron: cron.into(),
                timezone: "UTC".into(),
                overlap: Overlap::Allow,
                catch_up: Duration::from_secs(600),
                jitter: Duration::ZERO,
                next,
                last_run: None,
            });
        }
        send(&mut self.cluster, IntakeCommand::SetSchedules { sha: Some("abc".into()), schedules });
    }

    fn pause(&mut self, path: &'static str) {
        let is_known = self.schedules.contains_key(path);
        let command = Command::from(RepositoryCommand::PauseSchedule { schedule: key(path).name(REPO) });
        assert_eq!(self.cluster.propose(command).result.is_ok(), is_known);
        if is_known {
            self.paused.insert(path);
            if let Some((id, false)) = self.pending.get(path).cloned() {
                self.pending.remove(path);
                self.dropped = id;
            }
        }
    }

    /// The caller has computed `next` from an expression that a commit may have replaced since.
    fn resume(&mut self, path: &'static str) {
        let (cron, next) = (CRONS[usize::from(self.rng.chance(20))], self.occurrence());
        let is_valid = match self.schedules.get_mut(path) {
            None => false,
            Some(_) if !self.paused.contains(path) => true,
            Some((known, _)) if *known != cron => false,
            Some((_, planned)) => {
                *planned = next;
                self.paused.remove(path);
                true
            }
        };
        let (schedule, cron, timezone) = (key(path).name(REPO), cron.into(), "UTC".into());
        let command = Command::from(RepositoryCommand::ResumeSchedule { schedule, cron, timezone, next });
        assert_eq!(self.cluster.propose(command).result.is_ok(), is_valid);
    }

    /// The leader may not know of a pause yet, so it queues the occurrence in any case.
    fn queue(&mut self, path: &'static str, number: u128) {
        let Some((cron, occurrence)) = self.schedules.get(path).copied() else { return };
        let (id, next) = (number.to_string(), self.occurrence());
        send(&mut self.cluster, receive(&id, RefChange::Due { schedule: key(path), occurrence, next }));
        let is_free = !self.paused.contains(path) && !self.pending.contains_key(path);
        if is_free && occurrence.due_at <= self.cluster.state.meta.now {
            self.schedules.insert(path, (cron, next));
            self.pending.insert(path, (id.as_str().into(), false));
        }
    }

    fn start_file(&mut self, path: &'static str, number: u128) {
        let (id, is_due) = match self.pending.get_mut(path) {
            Some((id, has_run)) => (id.clone(), !core::mem::replace(has_run, true)),
            None => (self.dropped.clone(), false),
        };
        // The run ends at once, so that no limit of live runs interferes.
        start(&mut self.cluster, &id, number, path, Some(Failure::new("INVALID_DEFINITION", "invalid")));
        let has_run = self.cluster.state.runs.latest(&run_id(number)).is_some();
        assert_eq!(has_run, is_due);
        assert!(!has_run || !self.paused.contains(path), "{path} has started during its pause");
    }

    fn check(&self) {
        let intake = self.cluster.state.intakes.get(&REPO.into()).expect("the schedules were read");
        for path in PATHS {
            let key = key(path);
            assert_eq!(intake.paused_schedules.contains(&key), self.paused.contains(path), "{path}");
            let stored = intake.schedule(&key).map(|schedule| (&*schedule.cron, schedule.next));
            assert_eq!(stored, self.schedules.get(path).copied(), "{path}");
            let pending = intake.pending.iter().find(|pending| pending.change.schedule() == Some(&key));
            let pending = pending.map(|pending| (pending.delivery.id.clone(), !pending.started.is_empty()));
            assert_eq!(pending, self.pending.get(path).cloned(), "{path}");
        }
        assert_eq!(intake.pending.len(), self.pending.len());
    }
}
