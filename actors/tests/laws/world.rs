//! Runs a file on workers with disks: first undisturbed, and then with faults and retries.
//!
//! Every script writes a file as it begins. A `build` fails if it finds that file, and a `repair` fails unless it
//! does. Any script fails if it lacks a file that the undisturbed run had at that point.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use fastrand::Rng;
use orc_actors::plan::progress;
use orc_domain::{
    ArtifactCommand, ArtifactContent, ArtifactId, ArtifactKind, ArtifactLimits, ArtifactPlace,
    ArtifactUpload, CheckpointCommand, CheckpointLink, CheckpointPart, CheckpointSubject, Command,
    ComponentId, CreateRun, Earlier, Effect, EvalPoint, Evaluation, Failure, NodeId, RegisterComponent,
    Repeat, Rules, Run, RunId, RunStatus, Sealed, SessionEnd, SessionId, Task, TaskId, Text, Token,
};
use orc_workflow::{
    definition::{Compiled, repository::Git},
    job_order,
};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    archive,
    cluster::Cluster,
    file,
    history::{History, Values},
};

pub const EXERCISED: [&str; 12] = [
    "green",
    "red",
    "green retry",
    "late retry",
    "repeated step",
    "step while draining",
    "unknown outcome",
    "seal",
    "restore",
    "restart",
    "no verdict",
    "refused retry",
];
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
    work: Work,
}

enum Work {
    Script {
        at: String,
        job: String,
        value: u64,
        seen: Vec<(String, u64)>,
    },
    /// The files that a seal stores.
    Seal(Values),
}

pub struct World<'a> {
    file: &'a Compiled,
    cluster: Cluster,
    random: Rng,
    /// The disk of each running worker.
    workers: BTreeMap<ComponentId, Text>,
    /// The files, by disk and workspace.
    folders: BTreeMap<(Text, String), Values>,
    /// Without seals, the workers are those of 0.3.0, and scripts always yield the same value.
    has_seals: bool,
    links: BTreeMap<ArtifactId, Values>,
    history: History,
    /// Whether a worker has lost its work without warning.
    has_loss: bool,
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
    pub fn check(file: &'a Compiled, seed: u64, has_seals: bool) -> BTreeSet<&'static str> {
        let mut calm = World::new(file, seed, has_seals);
        let is_good = calm.execute(None).expect("only a retry is refused").status == RunStatus::Completed;
        let (mut world, mut earlier) =
            (World { needs: calm.needs, ..World::new(file, seed, has_seals) }, None);
        world.exercised.insert(if is_good { "green" } else { "red" });
        for retry in 0..if is_good { RETRIES_MAX } else { 3 } {
            world.faults_left = if retry + 1 < RETRIES_MAX { FAULTS_MAX } else { 0 };
            let Some(run) = world.execute(earlier.as_ref()) else { break };
            if run.status == RunStatus::Completed {
                assert!(is_good, "a false green");
                world.history.check();
                world.exercised.extend(earlier.map(|_| "green retry"));
                break;
            }
            let is_lost = run.error.as_ref().is_some_and(|error| error.message.contains("no verdict: "));
            assert!(!is_lost || world.has_loss, "no verdict without a loss: {:?}", run.error);
            world.exercised.extend((is_lost && is_good && !world.may_fail).then_some("no verdict"));
            assert!(!is_good || world.may_fail || is_lost, "a false red: {:?}", run.error);
            earlier = Some(run);
        }
        world.exercised
    }

    fn new(file: &'a Compiled, seed: u64, has_seals: bool) -> Self {
        World {
            file,
            cluster: Cluster::new(10),
            random: Rng::with_seed(!seed),
            workers: BTreeMap::new(),
            folders: BTreeMap::new(),
            has_seals,
            links: BTreeMap::new(),
            history: History::default(),
            has_loss: false,
            attempts: BTreeMap::new(),
            needs: BTreeMap::new(),
            deployed: BTreeSet::new(),
            faults_left: 0,
            may_fail: false,
            exercised: BTreeSet::new(),
        }
    }

    /// Returns `None` if the retry is refused.
    fn execute(&mut self, earlier: Option<&Run>) -> Option<Run> {
        let id = self.start(earlier)?;
        for _ in 0..TURNS_MAX {
            if !self.cluster.state.runs.contains(&id) {
                let state = &self.cluster.state;
                assert!(state.tasks.is_empty() && state.runs.is_empty(), "work outlives its run");
                return Some(Run::clone(state.runs.latest(&id).expect("the run has ended")));
            }
            self.scale();
            self.trace();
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

    fn start(&mut self, earlier: Option<&Run>) -> Option<RunId> {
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
            // No seal has a deployment without the script that ran beside it, or whose worker was lost.
            let has_parallel_work =
                ["parallel", "foreach"].iter().any(|form| definition.source.as_str().contains(form));
            if planned.is_err() && self.has_seals && (self.has_loss || has_parallel_work) {
                self.exercised.insert("refused retry");
                return None;
            }
            planned.expect("the run can be retried");
        }
        self.deployed.retain(|at| !at.contains(file::WHOLE));
        self.may_fail = false;
        self.history.begin_run();
        self.cluster.accept(Command::CreateRun(create.into()));
        Some(id)
    }

    /// With `LAWS_TRACE=1`, prints the events since the last call.
    fn trace(&mut self) {
        static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("LAWS_TRACE").is_some());
        for recorded in self.cluster.state.journal.events.drain(..).filter(|_| *IS_ON) {
            println!("{:.400}", format!("{:?}", recorded.event));
        }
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
        let Some(task) = state.tasks.share(&id).filter(|task| task.is_current(token)) else { return };
        let order = job_order::workspace(&task, String::new()).expect("every script has a workspace");
        let is_draining = state.components.get(worker).is_some_and(|row| row.draining && !order.create);
        self.exercised.extend(is_draining.then_some("step while draining"));
        self.exercised.extend(task.repeated_step().map(|_| "repeated step"));
        let key = (self.workers[worker].clone(), order.id.clone());
        if order.checkpoint && !self.folders.contains_key(&key) {
            let found = state.continuation(id, None).expect("the task is a step");
            let last = found.folder_chain.last().expect("the job has a seal").id();
            self.folders.insert(key.clone(), self.links[&last].clone());
            self.exercised.insert("restore");
        }
        let is_lost = !order.create && !self.folders.contains_key(&key);
        let mut folder = self.folders.get(&key).cloned().unwrap_or_default();
        let ends_at = self.cluster.now + self.random.u64(10..if order.seal { 100 } else { 2_000 });
        let work = Work::Seal(folder.clone());
        let mut attempt =
            Attempt { task: id, worker: worker.clone(), ends_at, error: None, deploys: None, work };
        if is_lost {
            attempt.error = Some("WORKSPACE_LOST");
            attempt.deploys = task.payload.as_str().contains("deploy").then(String::new);
        } else if !order.seal {
            self.begin_script(&task, token, &mut folder, &mut attempt);
            self.folders.insert(key, folder);
        }
        self.attempts.insert(token, attempt);
    }

    fn begin_script(&mut self, task: &Task, token: Token, folder: &mut Values, attempt: &mut Attempt) {
        let payload = task.repeated_step().map_or(&task.payload, |step| &step.payload);
        let payload: Value = serde_json::from_str(payload.as_str()).expect("valid JSON");
        let env = &payload["env"];
        let [script, at] = [&payload["script"], &env["AT"]].map(|text| text.as_str().expect("a text"));
        let has_effects = script.ends_with("deploy");
        let job = format!("{:?}", task.workspace().map(|used| &used.key));
        if self.has_seals {
            let has_restarted = self.cluster.state.job_of(task).and_then(|job| job.seals.as_ref());
            self.exercised.extend(has_restarted.filter(|seals| seals.restart_count > 0).map(|_| "restart"));
            self.history.begin_script(at, &job, has_effects);
        }
        let earlier = folder.iter().filter(|(earlier, _)| file::precedes(earlier, at));
        let mut seen = Vec::from_iter(earlier.map(|(earlier, value)| (earlier.clone(), *value)));
        let needs = self
            .needs
            .entry(at.to_owned())
            .or_insert_with(|| seen.iter().map(|(at, _)| at.clone()).collect());
        let has_files = needs.iter().all(|earlier| folder.contains_key(earlier));
        seen.extend(env["FROM"].as_str().map(str::to_owned).zip(env["SEEN"].as_u64()));
        let value = if self.has_seals { token.0 } else { 0 };
        let is_first = folder.insert(at.to_owned(), value).is_none();
        attempt.error = (!has_files || is_first == script.ends_with("repair")).then_some("EXIT_1");
        attempt.deploys = (has_effects && !task.repeated_step().is_some_and(|step| step.has_effects))
            .then(|| at.to_owned());
        attempt.work = Work::Script { at: at.to_owned(), job, value, seen };
    }

    fn report(&mut self, token: Token) {
        let Some(Attempt { task, error, deploys, work, .. }) = self.attempts.remove(&token) else { return };
        assert!(deploys.is_none_or(|at| error.is_some() || self.deployed.insert(at)), "a second deployment");
        if !self.cluster.state.tasks.get(&task).is_some_and(|task| task.is_current(token)) {
            return;
        }
        let mut output = json!({});
        match (work, error) {
            (Work::Script { at, job, value, seen }, None | Some("EXIT_1")) => {
                self.history.end_script(at, job, value, seen, error.is_none());
                output["value"] = value.into();
            }
            (Work::Seal(files), None) => self.store_link(task, token, files),
            _ => {}
        }
        self.cluster.accept(match error.map(|code| Failure::new(code, "the script failed")) {
            Some(failure) => Command::FailTask { task, token, failure, retryable: true, retry_after: None },
            None => Command::CompleteTask { task, token, output: output.to_string().into() },
        });
    }

    fn store_link(&mut self, task: TaskId, token: Token, files: Values) {
        let found = self.cluster.state.continuation(task, None).expect("the seal has the id of a step");
        let (position, read_seq) =
            (found.folder_chain.len() as u8, found.chain_seq.expect("jobs have chains"));
        let link = CheckpointLink { subject: CheckpointSubject::Folder, position, read_seq, is_final: false };
        let (id, kind) = (ArtifactId(self.cluster.new_id()), ArtifactKind::Checkpoint);
        let upload = ArtifactUpload { id, kind, name: "/changes".into(), task, token, step: "seal".into() };
        let key = Sealed { key_id: "key".into(), bytes: Vec::new() };
        let begin = CheckpointCommand::Begin { upload, part: CheckpointPart::Link(link), session: None, key };
        self.cluster.accept(Command::Artifact(ArtifactCommand::Checkpoint(begin.into())));
        let content =
            ArtifactContent { sha256: [0; 32], bytes: 1, place: ArtifactPlace::Nodes(vec![NodeId(1)]) };
        let limits = ArtifactLimits { file: 1, run: 1_000, caches: 0 };
        self.cluster.accept(Command::Artifact(ArtifactCommand::Finish {
            id,
            content: content.into(),
            limits,
        }));
        self.links.insert(id, files);
        self.exercised.insert("seal");
    }

    fn disturb(&mut self, run: RunId) {
        self.faults_left -= 1;
        let (component, disk) = self.random.choice(self.workers.clone()).expect("a worker runs");
        let fault = self.random.u32(..8);
        self.has_loss |= !matches!(fault, 3 | 4 | 7);
        match fault {
            0 => self.stop(&component, SessionEnd::Lost),
            1 | 2 => {
                self.stop(&component, SessionEnd::Lost);
                self.connect(component, disk);
            }
            3 | 4 => {
                let within = self.random.bool().then(|| std::time::Duration::from_secs(1));
                self.has_loss |= within.is_some();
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
        let labels = labels + if self.has_seals { " seal=1 checkpoint=1" } else { "" };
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
