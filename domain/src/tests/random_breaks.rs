//! Laws 4 and 10 under broken connections. The workers of these histories go on with their scripts while they are cut
//! off, and a target outside the cluster records who writes to it.

extern crate std;

use crate::{
    state::indexes::Indexes,
    tests::{
        absence::{lose_session, open, start},
        random::Rng,
        *,
    },
};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT_S: u64 = 40;
/// A node notices a silent connection after this many seconds.
const SILENCE_S: u64 = 30;
const NAMES: [&str; 3] = [ANN, BOB, "cid"];

struct Script {
    attempt: HeldAttempt,
    ends_at: u64,
    was_stopped: bool,
}

#[derive(Default)]
struct Worker {
    script: Option<Script>,
    /// The second in which the cluster notices the break, and the one in which the break ends.
    cut: Option<(u64, u64)>,
}

struct World {
    cluster: Cluster,
    rng: Rng,
    second: u64,
    workers: [Worker; 3],
    /// The runs whose scripts have begun to write.
    writes: Vec<RunId>,
}

impl World {
    fn tick(&mut self, breaks: bool) {
        self.second += 1;
        if breaks && self.rng.below(150) == 0 {
            self.second += 1 + self.rng.below(120);
            self.cluster.clock = Timestamp(1_000_000 + self.second * 1_000);
            self.cluster.ok(Command::RenewGrace);
            // A node without a quorum closes its connections.
            for worker in &mut self.workers {
                worker.cut.get_or_insert((self.second, self.second));
            }
        }
        self.cluster.clock = Timestamp(1_000_000 + self.second * 1_000);
        self.cluster.ok(Command::AdvanceTime);
        for place in 0..NAMES.len() {
            if breaks && self.workers[place].cut.is_none() && self.rng.chance(3) {
                let noticed = self.second + self.rng.pick(&[0, SILENCE_S]).unwrap();
                self.workers[place].cut = Some((noticed, self.second + 1 + self.rng.below(120)));
            }
            if self.is_reachable(place) {
                self.talk(place);
            }
        }
        let scripts = self.workers.iter().filter_map(|worker| worker.script.as_ref());
        assert!(
            scripts.filter(|script| script.ends_at > self.second).count() <= 1,
            "the target has two writers"
        );
    }

    fn is_reachable(&mut self, place: usize) -> bool {
        let (name, worker) = (NAMES[place], &mut self.workers[place]);
        let Some((noticed, ends)) = worker.cut else { return true };
        if self.second >= ends {
            worker.cut = None;
            open(
                &mut self.cluster,
                name,
                name,
                name,
                Vec::from_iter(worker.script.iter().map(|own| own.attempt.clone())),
            );
        } else if self.second >= noticed {
            lose_session(&mut self.cluster, name);
        }
        worker.cut.is_none()
    }

    fn talk(&mut self, place: usize) {
        let script = &mut self.workers[place].script;
        if let Some(ended) = script.take_if(|script| script.ends_at <= self.second) {
            let result = match ended.was_stopped {
                true => AttemptResult::Failed(FailureReport::permanent(Failure::new("CANCELLED", "stopped"))),
                false => AttemptResult::Completed { output: "1".into(), vars: Vec::new() },
            };
            assert_eq!(
                self.cluster.token(ended.attempt.task),
                ended.attempt.token,
                "the worker has lost its attempt"
            );
            self.cluster.report(ended.attempt.task, result, Some(!ended.was_stopped));
        }
        let Some(task) = self.cluster.state.attempts_on(&NAMES[place].parse().unwrap()).next() else {
            return;
        };
        let attempt = task.held_attempt().unwrap();
        match script {
            Some(script) if task.is_stopping() && !script.was_stopped => {
                assert!(task.cancel.is_some(), "a healthy script is stopped");
                (script.ends_at, script.was_stopped) = (script.ends_at.min(self.second + 3), true);
            }
            Some(_) => {}
            None if task.is_stopping() => *script = Some(Script { attempt, ends_at: 0, was_stopped: true }),
            None => {
                // A script that is delivered late still ends before the deadline in its order.
                let left = task.assignment.as_ref().unwrap().deadline.since(self.cluster.clock).as_secs();
                assert!(
                    left > TIMEOUT_S / 2,
                    "the break has used up the time of a script that had not begun"
                );
                self.writes.push(task.id.step().unwrap().0);
                *script = Some(Script {
                    attempt,
                    ends_at: self.second + 1 + self.rng.below(left - 1),
                    was_stopped: false,
                });
            }
        }
    }
}

#[test]
fn random_breaks_never_give_a_target_two_writers() {
    let mut absences = 0;
    for seed in 0..30 {
        std::println!("seed {seed}");
        let on_conflict =
            [OnConflict::Queue, OnConflict::CancelRunning, OnConflict::SkipOutdated][seed as usize % 3];
        let (cluster, rng) = (Cluster::new(), Rng(seed));
        let mut world = World { cluster, rng, second: 0, workers: Default::default(), writes: Vec::new() };
        NAMES.into_iter().for_each(|name| open(&mut world.cluster, name, name, name, Vec::new()));
        for run in 1..=12 {
            let mut deploy = StepDef { timeout: TIMEOUT_S as u32 * SECOND, ..step("deploy", &[], does("a")) };
            (deploy.options.has_effects, deploy.options.allows_repeat) = (true, world.rng.chance(30));
            start(&mut world.cluster, run, vec![deploy], Some(on_conflict));
            (0..world.rng.below(40)).for_each(|_| world.tick(true));
            assert_eq!(world.cluster.state.indexes, Indexes::of(&world.cluster.state));
        }
        (0..700).for_each(|_| world.tick(false));
        let World { cluster, writes, .. } = world;
        assert!(
            writes.is_sorted_by(|older, newer| older < newer),
            "a script ran twice or out of order: {writes:?}"
        );
        assert_eq!((writes.last(), cluster.run(12).status), (Some(&run_id(12)), RunStatus::Completed));
        let mut failed = (1..=12)
            .map(|run| cluster.run(run))
            .filter(|run| !matches!(run.status, RunStatus::Completed | RunStatus::Cancelled));
        assert_eq!(failed.next(), None);
        let is_absence = |event: &Event| matches!(event, Event::Attempt(event) if matches!(**event, AttemptEvent::Absent { .. }));
        absences +=
            cluster.state.journal.events.iter().filter(|recorded| is_absence(&recorded.event)).count();
    }
    assert!(absences > 50, "only {absences} attempts were absent");
}
