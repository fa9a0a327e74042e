//! Several repositories on one cluster. This file has the fixture.

mod random;
mod shares;
mod workers;

use crate::{
    state::indexes::Indexes,
    tests::{rate_limits::running, *},
};

const SHOP: &str = "web/shop";
const PAY: &str = "pay/api";
const HOUR: Duration = Duration::from_hours(1);

/// A cluster with both repositories, whose evaluations are answered at once.
struct Teams {
    cluster: Cluster,
    run_count: u128,
}

impl Teams {
    fn new() -> Teams {
        Teams::under(Rules::LATEST)
    }

    fn under(rules: Rules) -> Teams {
        let mut teams = Teams { cluster: Cluster::under(rules), run_count: 0 };
        for repo in [SHOP, PAY] {
            teams.send(limit(repo, RepositoryLimits::default()));
        }
        teams
    }

    fn send(&mut self, command: Command) {
        self.propose(command).unwrap();
    }

    fn propose(&mut self, command: Command) -> Result<Answer, Rejection> {
        let result = self.cluster.propose(command).result;
        while let Some(evaluation) = self.next_evaluation() {
            self.cluster.ok(evaluation);
        }
        assert_eq!(self.cluster.state.indexes, Indexes::of(&self.cluster.state));
        result
    }

    fn next_evaluation(&self) -> Option<Command> {
        let state = &self.cluster.state;
        outstanding(state).find_map(|effect| {
            let Effect::Evaluate { run, point: point @ EvalPoint::Step(place) } = effect else { return None };
            let row = state.runs.get(&run)?;
            let step = &state.definitions.get(&row.definition)?.block(row.block)[usize::from(place)];
            let evaluation = match &step.kind {
                StepKind::ForEach { parallel_max, .. } => Evaluation::Items(
                    (0..*parallel_max).map(|_| Item { key: None, value: "1".into() }).collect(),
                ),
                StepKind::Block(_) => {
                    let group =
                        Some(Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::SkipOutdated });
                    Evaluation::Block(Box::new(BlockStart { group, ..BlockStart::default() }))
                }
                _ => Evaluation::Scheduled {
                    found: Box::new(Evaluation::Proceed { config: None }),
                    scheduling: Box::new(Scheduling { labels: step.labels.clone(), ..Scheduling::default() }),
                },
            };
            Some(Command::RecordEvaluation { run, point, evaluation })
        })
    }

    /// Creates a worker token, and connects a worker of the same name. A limited one claims all repositories.
    fn hire(&mut self, name: &str, slots: u32, repos: Option<&str>) {
        let id: TokenId = format!("{:0>10}", self.cluster.rev).parse().unwrap();
        let entry = |pattern: &str| RepositoryRoles {
            selector: RepositorySelector::Pattern(pattern.into()),
            roles: vec![AccessRole::Worker],
        };
        let token = NewToken {
            id,
            name: name.into(),
            hash: TokenHash([7; 32]),
            roles: Vec::from_iter(repos.is_none().then_some(AccessRole::Worker)),
            limits: TokenLimits::default(),
            ttl: None,
            repositories: Vec::from_iter(repos.map(entry)),
        };
        self.send(AccessCommand::AddToken(token).into());
        let Command::RegisterComponent(mut info) = registration(name, slots) else { unreachable!() };
        info.capabilities = vec!["run".into()];
        info.labels =
            script(&[("orc.disk", name), ("orc.job", "1"), (FORKS_LABEL, "true"), ("pool", name)]).labels;
        info.labels.extend(repos.map(|_| (Text::from("orc.repos"), Text::from("*"))));
        let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(self.cluster.rev.into())));
        self.send(Command::RegisterComponent(info).by(Caller::Token(id), None));
        self.send(Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] });
    }

    /// Returns the number of the new run.
    fn push(&mut self, repo: &str, trust: Trust, file: Definition) -> u128 {
        let create = self.commit(repo, trust, file);
        self.send(Command::CreateRun(create));
        self.run_count
    }

    /// Each run has its own file, so no run replaces another.
    fn commit(&mut self, repo: &str, trust: Trust, file: Definition) -> Box<CreateRun> {
        self.run_count += 1;
        self.cluster.clock = self.cluster.clock + Duration::from_millis(1);
        let git = GitOrigin {
            repo: repo.into(),
            repo_id: self.cluster.state.repositories.get(&repo.into()).unwrap().id,
            path: self.run_count.to_string().into(),
            branch: (trust != Trust::Fork).then(|| trust.name().into()),
            pr: (trust == Trust::Fork).then_some(1),
            trust,
            ..GitOrigin::default()
        };
        let id = DefinitionId(self.run_count.to_be_bytes());
        Box::new(CreateRun {
            priority: file.priority,
            body: Some(Arc::new(Definition { id, ..file })),
            origin: Origin { git: Some(git.into()), ..Origin::default() },
            ..CreateRun::new(run_id(self.run_count), id)
        })
    }

    fn completion(&self, task: TaskId) -> Command {
        Command::CompleteTask { task, token: self.cluster.token(task), output: Json::null() }
    }

    /// Completes the oldest attempt.
    fn free_slot(&mut self) {
        let oldest = running(&self.cluster).into_iter().min_by_key(|task| self.cluster.token(*task).0);
        self.send(self.completion(oldest.unwrap()));
    }

    /// The top-level run and the worker of each attempt.
    fn attempts(&self) -> Vec<(u128, &str)> {
        let state = &self.cluster.state;
        let found = state.tasks.iter().filter_map(|(_, task)| {
            let run = state.runs_around(task).last().map_or(0, |run| run.id.0.as_u128());
            Some((run, task.assignment.as_ref()?.component.as_str()))
        });
        let mut found = Vec::from_iter(found);
        found.sort_unstable();
        found
    }
}

fn limit(repo: &str, limits: RepositoryLimits) -> Command {
    let settings = Box::new(RepositorySettings { limits, ..RepositorySettings::default() });
    let credentials = Some(Sealed { key_id: "k".into(), bytes: vec![1] });
    RepositoryCommand::Put { name: repo.into(), settings, credentials, expect: Expect::Any }.into()
}

/// Sets the workers of the environment `prod` of [`PAY`].
fn reserve(token: &str) -> Command {
    let change = ProtectionChange { workers: Some(token.into()), ..ProtectionChange::default() };
    RepositoryCommand::SetEnvironment { name: PAY.into(), environment: "prod".into(), change }.into()
}

/// A confined script in the workflow's workspace.
fn script(labels: &[(&str, &str)]) -> StepDef {
    let all = labels.iter().chain(&[("orc.container", "true"), ("orc.checkout", "1")]);
    let labels = all.map(|&(name, value)| (name.into(), value.into())).collect();
    StepDef { labels, kind: does("run"), ..workspaces::shared(&[]) }
}

/// The steps follow each other. `inner` is block 1.
fn file(mut steps: Vec<StepDef>, inner: Option<StepDef>) -> Definition {
    for (place, step) in (0..).zip(&mut steps) {
        (step.id, step.needs) = (format!("s{place}").into(), Vec::from_iter(StepIx::checked_sub(place, 1)));
    }
    Definition { blocks: Vec::from_iter(inner.map(|step| vec![step])), ..(*definition(0, steps)).clone() }
}

fn job(labels: &[(&str, &str)]) -> Definition {
    file(vec![script(labels)], None)
}

fn items(count: u32, item: StepDef) -> Definition {
    file(vec![step("each", &[], each("[]", count, false))], Some(item))
}

/// Builds, deploys to `prod`, and checks, all in one workspace.
fn release() -> Definition {
    let block = Block { body: 1, is_wrapper: true, is_deployment: true, ..Block::default() };
    let deploy = step("deploy", &[], StepKind::Block(Box::new(block)));
    file(vec![script(&[]), deploy, script(&[])], Some(script(&[])))
}

fn pause() -> StepDef {
    step("pause", &[], StepKind::Delay { duration: Duration::from_secs(60) })
}

/// The labels with which a file may try to reach the worker `prod`.
const LABELS_OF_PROD: [(&str, &str); 3] = [(USER_LABEL, "prod"), ("orc.disk", "prod"), ("pool", "prod")];
