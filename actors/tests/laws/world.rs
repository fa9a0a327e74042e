//! Runs a file on workers with disks: first undisturbed, and then with faults and retries.
//!
//! Every script writes a file as it begins. A `build` fails if it finds that file, and a `repair` fails unless it
//! does. Any script fails if it lacks a file that the undisturbed run had at that point.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use orc_actors::plan::progress;
use orc_domain::{
    Command, ComponentId, CreateRun, Earlier, Effect, EvalPoint, Evaluation, Failure, NodeId,
    RegisterComponent, Repeat, Rules, Run, RunId, RunStatus, SessionEnd, SessionId, TaskId, Text, Token,
};
use orc_workflow::definition::{Compiled, repository::Git};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{archive, cluster::Cluster, file};

pub const EXERCISED: [&str; 7] =
    ["green", "red", "green retry", "late retry", "repeated step", "step while draining", "unknown outcome"];
const LABELS: &str = "setup=1 script=2 cache=2 checkout=1 job=1";
/// More faults could exceed the limits on the attempts of one step.
const FAULTS_MAX: u32 = 4;
const TURNS_MAX: usize = 20_000;
const RETRIES_MAX: usize = 8;

struct Attempt {
    task: TaskId,
    worker: ComponentId,
    ends_at: u64,
    error: Option<&'static str>,
    /// The position of a deployment.
    deploys: Option<String>,
}

pub struct World<'a> {
    file: &'a Compiled,
    cluster: Cluster,
    random: Rng,
    /// The disk of each running worker.
    workers: BTreeMap<ComponentId, Text>,
    /// The files, by disk and workspace.
    folders: BTreeMap<(Text, Text), BTreeSet<String>>,
    attempts: BTreeMap<Token, Attempt>,
    /// The files that each script of the undisturbed run has found.
    needs: BTreeMap<String, BTreeSet<String>>,
    deployed: BTreeSet<String>,
    faults_left: u32,
    /// Whether the current run was cancelled, or a deployment was interrupted.
    may_fail: bool,
    exercised: BTreeSet<&'static str>,
}

impl<'a> World<'a> {
    /// Panics if the file breaks the law. Returns what it has exercised.
    pub fn check(file: &'a Compiled, seed: u64) -> BTreeSet<&'static str> {
        let mut calm = World::new(file, seed);
        let is_good = calm.execute(None).status == RunStatus::Completed;
        let (mut world, mut earlier) = (World { needs: calm.needs, ..World::new(file, seed) }, None);
        world.exercised.insert(if is_good { "green" } else { "red" });
        for retry in 0..if is_good { RETRIES_MAX } else { 3 } {
            world.faults_left = if retry + 1 < RETRIES_MAX { FAULTS_MAX } else { 0 };
            let run = world.execute(earlier.as_ref());
            if run.status == RunStatus::Completed {
                assert!(is_good, "a false green");
                world.exercised.extend(earlier.map(|_| "green retry"));
                break;
            }
            assert!(!is_good || world.may_fail, "a false red: {:?}", run.error);
            earlier = Some(run);
        }
        world.exercised
    }

    fn new(file: &'a Compiled, seed: u64) -> Self {
        World {
            file,
            cluster: Cluster::new(10),
            random: Rng::with_seed(!seed),
            workers: BTreeMap::new(),
            folders: BTreeMap::new(),
            attempts: BTreeMap::new(),
            needs: BTreeMap::new(),
            deployed: BTreeSet::new(),
            faults_left: 0,
            may_fail: false,
            exercised: BTreeSet::new(),
        }
    }

    fn execute(&mut self, earlier: Option<&Run>) -> Run {
        let id = self.start(earlier);
        for _ in 0..TURNS_MAX {
            if !self.cluster.state.runs.contains(&id) {
                return Run::clone(self.cluster.state.runs.latest(&id).expect("the run has ended"));
            }
            self.scale();
            if !self.cluster.effects.is_empty() {
                std::mem::take(&mut self.cluster.effects).iter().for_each(|effect| self.receive(effect));
            } else if self.faults_left > 0 && self.random.u32(..6) == 0 {
                self.disturb(id);
            } else if let Some((run, point)) = self.cluster.evaluations.pop() {
                self.evaluate(run, point);
            } else {
                self.advance();
            }
        }
        panic!("the run does not end");
    }

    fn start(&mut self, earlier: Option<&Run>) -> RunId {
        let definition = &self.file.definition;
        if earlier.is_some() && self.random.u32(..4) == 0 {
            self.cluster.now += 2 * 86_400_000;
            self.cluster.accept(Command::AdvanceTime);
            self.exercised.insert("late retry");
        }
        let id = RunId(self.cluster.new_id());
        let mut create = CreateRun { body: Some(definition.clone()), ..CreateRun::new(id, definition.id) };
        let git = Value::from_iter(Git::FIELDS.map(|field| (field, "")));
        create.origin.trigger = Some(json!({ "git": git, "clone": null }).to_string().into());
        if let Some(run) = earlier {
            create.earlier = Some(Earlier { run: run.id, how: Repeat::Retry });
            let planned = archive::plan(&mut self.cluster.state, definition, async |archive| {
                progress::retry(archive, Rules::LATEST, run, definition, true, &mut create).await
            });
            planned.expect("the run can be retried");
        }
        self.deployed.retain(|at| !at.contains(file::WHOLE));
        self.may_fail = false;
        self.cluster.accept(Command::CreateRun(create.into()));
        id
    }

    fn evaluate(&mut self, run: RunId, point: EvalPoint) {
        let Some(mut evaluation) = self.cluster.evaluation(run, point) else { return };
        if let (Evaluation::Block(start), EvalPoint::Step(step)) = (&mut evaluation, point) {
            let continued = archive::plan(&mut self.cluster.state, &self.file.definition, async |archive| {
                progress::continued_block(archive, run, step, None).await
            });
            start.continued = continued.expect("the earlier block is readable");
        }
        self.cluster.propose(Command::RecordEvaluation { run, point, evaluation }).ok();
    }

    /// Ends an attempt, grants an approval, or waits for a timer.
    fn advance(&mut self) {
        let due = self.cluster.state.next_due().map_or(u64::MAX, |due| due.0);
        let next = self.attempts.iter().map(|(token, attempt)| (attempt.ends_at, *token)).min();
        if let Some((at, token)) = next.filter(|(at, _)| *at < due) {
            self.cluster.now = self.cluster.now.max(at);
            self.report(token);
        } else if let Some((run, step)) = self.cluster.state.approvals((RunId(Uuid::nil()), 0), 1).pop() {
            let (by, output) = ("reviewer".into(), "{}".into());
            self.cluster.accept(Command::DecideApproval {
                run,
                step,
                approved: true,
                by,
                comment: None,
                output,
            });
        } else {
            self.cluster.now = self.cluster.now.max(due);
            self.cluster.accept(Command::AdvanceTime);
        }
    }

    fn receive(&mut self, effect: &Effect) {
        match effect {
            Effect::DeliverTask { component, task, token } => self.begin(component, *task, *token),
            Effect::CancelAttempt { token, .. } => self.interrupt(|own, _| own == token, "CANCELLED"),
            _ => {}
        }
    }

    fn begin(&mut self, worker: &ComponentId, id: TaskId, token: Token) {
        let state = &self.cluster.state;
        let Some(task) = state.tasks.get(&id).filter(|task| task.is_current(token)) else { return };
        let payload = task.repeated_step().map_or(&task.payload, |step| &step.payload);
        let payload: Value = serde_json::from_str(payload.as_str()).expect("valid JSON");
        let [script, at] =
            [&payload["script"], &payload["env"]["AT"]].map(|text| text.as_str().expect("a text"));
        let used = task.workspace().expect("every script has a workspace");
        self.exercised.extend(task.repeated_step().map(|_| "repeated step"));
        self.exercised.extend(
            state
                .components
                .get(worker)
                .filter(|row| row.draining && used.must_exist)
                .map(|_| "step while draining"),
        );
        let key = (self.workers[worker].clone(), used.id.clone());
        let has_effects = script.ends_with("deploy");
        let deploys = (has_effects && !task.repeated_step().is_some_and(|step| step.has_effects))
            .then(|| at.to_owned());
        let error = if used.must_exist && !self.folders.contains_key(&key) {
            Some("WORKSPACE_LOST")
        } else {
            let folder = self.folders.entry(key).or_default();
            let found = || folder.iter().filter(|earlier| file::precedes(earlier, at)).cloned().collect();
            let has_files = self.needs.entry(at.to_owned()).or_insert_with(found).is_subset(folder);
            let is_first = folder.insert(at.to_owned());
            (!has_files || is_first == script.ends_with("repair")).then_some("EXIT_1")
        };
        let ends_at = self.cluster.now + self.random.u64(10..2_000);
        self.attempts.insert(token, Attempt { task: id, worker: worker.clone(), ends_at, error, deploys });
    }

    fn report(&mut self, token: Token) {
        let Some(Attempt { task, error, deploys, .. }) = self.attempts.remove(&token) else { return };
        assert!(deploys.is_none_or(|at| error.is_some() || self.deployed.insert(at)), "a second deployment");
        self.cluster.accept(match error.map(|code| Failure::new(code, "the script failed")) {
            Some(failure) => Command::FailTask { task, token, failure, retryable: true, retry_after: None },
            None => Command::CompleteTask { task, token, output: "{}".into() },
        });
    }

    fn disturb(&mut self, run: RunId) {
        self.faults_left -= 1;
        let (component, disk) = self.random.choice(self.workers.clone()).expect("a worker runs");
        match self.random.u32(..8) {
            0 => self.stop(&component, SessionEnd::Lost),
            1 | 2 => {
                self.stop(&component, SessionEnd::Lost);
                self.connect(component, disk);
            }
            3 | 4 => {
                let within = self.random.bool().then(|| std::time::Duration::from_secs(1));
                self.cluster.accept(Command::DrainComponent { component, within });
            }
            5 => self.interrupt(|_, attempt| attempt.worker == component, "DISK_FULL"),
            // A worker never removes a folder that an attempt uses.
            6 if self.attempts.values().any(|attempt| attempt.worker == component) => {}
            6 => self.folders.retain(|(on, _), _| *on != disk),
            _ => {
                self.may_fail = true;
                self.cluster.accept(Command::CancelRun { run, reason: "a user asked for it".into() });
            }
        }
    }

    fn interrupt(&mut self, selects: impl Fn(&Token, &Attempt) -> bool, code: &'static str) {
        for (_, attempt) in self.attempts.iter_mut().filter(|(token, attempt)| selects(token, attempt)) {
            attempt.error = Some(code);
            self.may_fail |= attempt.deploys.is_some();
            self.exercised.extend(attempt.deploys.as_ref().map(|_| "unknown outcome"));
        }
    }

    /// Ends the drained workers as a node does, and keeps two workers running.
    fn scale(&mut self) {
        for id in Vec::from_iter(self.workers.keys().cloned()) {
            let state = &self.cluster.state;
            let is_drained =
                state.components.get(&id).is_some_and(|row| row.draining && !state.has_unfinished_job(row));
            if is_drained && !state.running().contains_key(&id) {
                self.stop(&id, SessionEnd::Closed);
            }
        }
        while self.workers.len() < 2 {
            let name = format!("w{}", self.cluster.state.meta.rev);
            self.connect(name.parse().expect("a legal name"), name.into());
        }
    }

    fn connect(&mut self, id: ComponentId, disk: Text) {
        let labels =
            format!("{LABELS} disk={disk}{}", if self.random.u32(..4) == 0 { " exit=job" } else { "" });
        let labels = labels.split(' ').filter_map(|label| label.split_once('='));
        self.cluster.accept(Command::RegisterComponent(Box::new(RegisterComponent {
            id: id.clone(),
            name: disk.clone(),
            kind: "worker".into(),
            version: "1".into(),
            capabilities: vec!["run".into()],
            labels: labels.map(|(name, value)| (format!("orc.{name}").into(), value.into())).collect(),
            slots: self.random.u32(1..4),
            ttl: None,
        })));
        self.workers.insert(id.clone(), disk);
        let session = SessionId(self.cluster.new_id());
        self.cluster.accept(Command::ConnectComponent {
            component: id,
            session,
            node: NodeId(1),
            held: Vec::new(),
        });
    }

    fn stop(&mut self, id: &ComponentId, end: SessionEnd) {
        self.interrupt(|_, attempt| attempt.worker == *id, "KILLED");
        self.attempts.retain(|_, attempt| attempt.worker != *id);
        self.workers.remove(id);
        let session =
            self.cluster.state.components.get(id).and_then(|row| row.live_session()).expect("a session").id;
        self.cluster.accept(Command::EndSession { component: id.clone(), session, end });
    }
}
