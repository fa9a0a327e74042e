//! Random histories of a repository with one environment. The oracle follows the accepted commands, and reads neither
//! the environment's row nor the ages of runs.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::{
    commits::{REPO, answer, branch, connected, fork, request},
    histories::{SeedReporter, must_cover, seeds},
    random::Rng,
    *,
};

const HISTORIES: u64 = 320;
const COMMANDS: u128 = 200;
const SECOND: Duration = Duration::from_secs(1);
const DEPLOY: BlockIx = 1;
const UNDO: BlockIx = 2;

struct History {
    cluster: Cluster,
    rng: Rng,
    /// `None` while the environment is removed.
    protection: Option<Protection>,
    /// Empty while the environment gives no identity tokens.
    audience: &'static str,
    /// For each top-level run, the number of the push or forced retry that asked for it.
    ranks: BTreeMap<RunId, u128>,
    approvers: BTreeMap<RunId, Text>,
    approved_commits: BTreeSet<Text>,
    /// The highest rank that has deployed, and the last commit.
    deployed: Option<(u128, Text)>,
    started_blocks: BTreeSet<BlockIx>,
}

#[test]
fn random_deployments_are_exclusive_ordered_and_approved() {
    let mut started_blocks = BTreeSet::new();
    for seed in seeds(HISTORIES) {
        let _reporter = SeedReporter(seed);
        let mut history = History::new(seed);
        for number in 1..=COMMANDS {
            history.act(number);
        }
        history.finish();
        started_blocks.extend(history.started_blocks);
    }
    assert!(!must_cover() || started_blocks.is_superset(&[DEPLOY, UNDO].into()));
}

/// Tests, deploys, and waits for a signal. The signal never comes, so half of the files roll back.
fn file(variant: u64) -> Definition {
    let pause = |id: &str, seconds: u32| step(id, &[], StepKind::Delay { duration: SECOND * seconds });
    let block = Block { body: DEPLOY, is_wrapper: true, is_deployment: true, ..Block::default() };
    let deploy = StepDef { compensate: Some(UNDO), ..step("deploy", &[0], StepKind::Block(Box::new(block))) };
    let mut check = step("check", &[1], StepKind::Signal { name: "healthy".into() });
    (check.limit, check.continue_on_error) = (Some(SECOND), variant & 1 == 0);
    let main =
        definition(variant.into(), vec![pause("test", if variant & 2 == 0 { 1 } else { 4 }), deploy, check]);
    Definition {
        blocks: vec![vec![pause("upload", 2)], vec![pause("undo", 1)], vec![pause("clean", 1)]],
        handlers: Handlers { finally: Some(3), ..Handlers::default() },
        // Such runs get no default group, and so overtake each other.
        concurrency: (variant & 4 == 0).then(|| Concurrency::new(None, 100, OnConflict::Queue)),
        ..(*main).clone()
    }
}

impl History {
    fn new(seed: u64) -> History {
        let mut history = History {
            cluster: connected(),
            rng: Rng(seed),
            protection: None,
            audience: "",
            ranks: BTreeMap::new(),
            approvers: BTreeMap::new(),
            approved_commits: BTreeSet::new(),
            deployed: None,
            started_blocks: BTreeSet::new(),
        };
        history.cluster.configure(|config| config.runs_active_max = 2);
        history.protect();
        history
    }

    fn act(&mut self, number: u128) {
        let run = self.rng.pick(&self.live_runs()).unwrap_or(run_id(0));
        match self.rng.below(100) {
            0..20 => self.push(number),
            20..28 => self.retry(number),
            28..48 => {
                let asking = self.rng.pick(&self.requests()).unwrap_or(run);
                let (approved, by) = (self.rng.chance(80), if self.rng.chance(50) { ANN } else { BOB });
                self.send(answer(asking, approved, by));
            }
            48..51 => self.send(Command::CancelRun { run, reason: "no".into() }),
            51 => self.send(Command::TerminateRun { run, reason: "no".into() }),
            52 => self.send(Command::PauseRun { run }),
            53..58 => self.send(Command::ResumeRun { run }),
            58..64 => self.protect(),
            64 => {
                (self.protection, self.deployed, self.audience) = (None, None, "");
                self.send(
                    RepositoryCommand::RemoveEnvironment { name: REPO.into(), environment: "prod".into() }
                        .into(),
                );
            }
            _ => self.tick(),
        }
    }

    fn push(&mut self, number: u128) {
        let refs = [branch("main"), branch("main"), branch("topic"), fork(1, "", "")];
        let git =
            GitOrigin { sha: number.to_string().into(), ..self.rng.pick(&refs).expect("there are refs") };
        for (id, path) in [(2 * number, "ci"), (2 * number + 1, "other")] {
            if self.rng.chance(70) {
                let (git, file) = (GitOrigin { path: path.into(), ..git.clone() }, file(self.rng.below(8)));
                self.ranks.insert(run_id(id), number);
                self.send(request(&self.cluster, id, git, file));
            }
        }
    }

    fn retry(&mut self, number: u128) {
        let known = self.ranks.keys().filter_map(|id| self.cluster.state.runs.latest(id));
        let ended: Vec<&Run> = known.filter(|run| run.status.is_terminal()).collect();
        let Some(old) = self.rng.pick(&ended) else { return };
        let is_forced = self.rng.chance(30);
        let create = CreateRun {
            origin: old.origin.clone(),
            age: old.age.filter(|_| !is_forced),
            earlier: Some(Earlier { run: old.id, how: Repeat::Retry }),
            checked_runs: is_forced.then(|| BTreeSet::from([old.id])),
            ..CreateRun::new(run_id(2 * number), old.definition)
        };
        let rank = if is_forced { number } else { self.ranks[&old.id] };
        self.ranks.insert(create.id, rank);
        self.send(Command::CreateRun(Box::new(create)));
    }

    fn protect(&mut self) {
        let mut some = |names: [&str; 2], percent: u64| -> Vec<Text> {
            names.into_iter().filter(|_| self.rng.chance(percent)).map(Text::from).collect()
        };
        let (branches, approvers) = (some(["main", "topic"], 80), some([ANN, BOB], 50));
        let audience = self.rng.pick(&[None, Some(""), Some("a"), Some("b")]).flatten();
        self.audience = audience.unwrap_or(self.audience);
        let change = ProtectionChange {
            audience: audience.map(Text::from),
            branches: Some(branches.clone()),
            approvers: Some(approvers.clone()),
            ..ProtectionChange::default()
        };
        self.protection = Some(Protection { branches, tags: Vec::new(), approvers });
        self.send(
            RepositoryCommand::SetEnvironment { name: REPO.into(), environment: "prod".into(), change }
                .into(),
        );
    }

    fn tick(&mut self) {
        self.cluster.clock = self.cluster.clock + SECOND;
        self.send(Command::AdvanceTime);
    }

    /// Approves and resumes everything. The runs must end long before their time limit.
    fn finish(&mut self) {
        for _ in 0..1_000 {
            if self.cluster.state.runs.is_empty() {
                return;
            }
            for run in self.requests() {
                self.send(answer(run, true, ANN));
                self.send(answer(run, true, BOB));
            }
            for run in self.live_runs() {
                if self.cluster.state.runs.get(&run).is_some_and(|run| run.status == RunStatus::Paused) {
                    self.send(Command::ResumeRun { run });
                }
            }
            self.tick();
        }
        panic!("these runs do not end: {:?}", self.live_runs());
    }

    fn live_runs(&self) -> Vec<RunId> {
        self.cluster.state.runs.iter().map(|(id, _)| *id).collect()
    }

    fn requests(&self) -> Vec<RunId> {
        self.cluster.state.approvals((run_id(0), 0), usize::MAX).into_iter().map(|(run, _)| run).collect()
    }

    /// Applies a command, and then the evaluations that it has caused.
    fn send(&mut self, command: Command) {
        self.apply_checked(command);
        let effects: Vec<Effect> = outstanding(&self.cluster.state).collect();
        for effect in effects {
            let Effect::Evaluate { run, point } = effect else { continue };
            let group = Some(Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::SkipOutdated });
            let evaluation = Evaluation::Block(Box::new(BlockStart { group, ..BlockStart::default() }));
            self.apply_checked(Command::RecordEvaluation { run, point, evaluation });
        }
    }

    fn apply_checked(&mut self, command: Command) {
        let first = self.cluster.state.journal.events.len();
        if self.cluster.propose(command.clone()).result.is_ok()
            && let Command::DecideApproval { run, approved: true, by, .. } = command
        {
            let git = self.cluster.state.runs.latest(&run).and_then(|run| run.origin.git.as_ref());
            self.approved_commits.extend(git.map(|git| git.sha.clone()));
            self.approvers.insert(run, by);
        }
        for place in first..self.cluster.state.journal.events.len() {
            if let Event::RunStarted { run } = self.cluster.state.journal.events[place].event {
                self.check_start(run);
            }
        }
        let state = &self.cluster.state;
        let inside = state
            .runs
            .iter()
            .filter(|(_, run)| matches!(run.block, DEPLOY | UNDO) && run.started_at.is_some());
        assert!(inside.count() <= 1, "two runs work in the environment");
        assert_eq!(state.indexes, crate::state::indexes::Indexes::of(state));
        for (_, run) in state.runs.iter() {
            self.check_identity(run);
        }
    }

    fn check_identity(&self, run: &Run) {
        let branch = run.origin.git.as_ref().and_then(|git| git.branch.as_ref());
        let is_allowed =
            self.protection.as_ref().zip(branch).is_some_and(|(Protection { branches, .. }, branch)| {
                branches.contains(branch) || (branches.is_empty() && &**branch == "main")
            });
        let deploys = matches!(run.block, DEPLOY | UNDO) && run.started_at.is_some();
        let parent = run.parent.as_ref().filter(|_| deploys && is_allowed && !self.audience.is_empty());
        let expected = parent.map(|parent| (parent.run, self.audience, self.approvers.get(&run.id)));
        let identity = self.cluster.state.identity_of(run.id).ok();
        let found = identity.as_ref().map(|found| (found.run, &*found.audience, found.approved_by.as_ref()));
        assert_eq!(found, expected, "{run:?}");
    }

    fn check_start(&mut self, id: RunId) {
        let run = self.cluster.state.runs.latest(&id).expect("nothing was drained");
        let git = run.origin.git.as_ref().expect("every run has a commit");
        assert!(!git.is_fork() || self.approved_commits.contains(&git.sha), "unapproved fork: {run:?}");
        self.started_blocks.insert(run.block);
        let Some(parent) = run.parent.as_ref().filter(|_| matches!(run.block, DEPLOY | UNDO)) else { return };
        let rank = self.ranks[&parent.run];
        let (highest, last) = self.deployed.clone().unwrap_or_default();
        assert!(rank >= highest || git.sha == last, "older than commit {last}: {run:?}");
        if run.block == DEPLOY {
            let Protection { branches, approvers, .. } =
                self.protection.as_ref().expect("the environment exists");
            let branch = git.branch.as_ref().expect("no pull request deploys");
            assert!(branches.contains(branch) || (branches.is_empty() && &**branch == "main"), "{run:?}");
            let is_approved = self.approvers.get(&id).is_some_and(|by| approvers.contains(by));
            assert!(approvers.is_empty() || is_approved, "unapproved deployment: {run:?}");
            self.deployed = Some((rank.max(highest), git.sha.clone()));
        }
    }
}
