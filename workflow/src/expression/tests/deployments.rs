//! Steps with `environment`. Workflow files pass through the compiler, the rules and expressions.

use orc_domain::{
    Command, Earlier, Effect, Expect, GitOrigin, ProtectionChange, Repeat, RepositoryCommand,
    RepositorySettings, Sealed, TaskId, Trust, outstanding,
};

use super::{
    cleanup::{Cluster, compiled},
    *,
};

const REPO: &str = "acme/shop";
const DEPLOY: &str = "steps: [{ id: deploy, action: hang, environment: prod }, { id: after, action: pass }]";
/// Runs of one branch build side by side.
const RACE: &str = "concurrency: { limit: 9 }
steps: [{ id: build, action: hang }, { id: deploy, action: hang, environment: prod }]";

/// A repository with the environment `prod`. The number of a run is also its commit.
struct Shop(Cluster);

fn run_id(number: u128) -> RunId {
    RunId(Uuid::from_u128(number))
}

fn list(names: &str) -> Vec<Text> {
    names.split_whitespace().map(Text::from).collect()
}

fn on(branch: &str) -> GitOrigin {
    let trust = if branch == "main" { Trust::Trusted } else { Trust::Branch };
    GitOrigin { branch: Some(branch.into()), trust, ..GitOrigin::default() }
}

impl Shop {
    fn new(branches: &str, approvers: &str) -> Shop {
        let mut shop = Shop(Cluster::new(""));
        let mut settings = Box::<RepositorySettings>::default();
        settings.grants.actions = list("**");
        let credentials = Some(Sealed { key_id: "key".into(), bytes: vec![1] });
        shop.send(RepositoryCommand::Put {
            name: REPO.into(),
            settings,
            credentials,
            expect: Expect::Absent,
        });
        shop.set(Some(branches), Some(approvers));
        shop
    }

    fn set(&mut self, branches: Option<&str>, approvers: Option<&str>) {
        let change = ProtectionChange {
            branches: branches.map(list),
            approvers: approvers.map(list),
            ..ProtectionChange::default()
        };
        self.send(RepositoryCommand::SetEnvironment {
            name: REPO.into(),
            environment: "prod".into(),
            change,
        });
    }

    fn send(&mut self, command: impl Into<Command>) {
        self.0.send(command.into());
        for _ in 0..200 {
            assert_eq!(self.0.state.stuck(), [""; 0]);
            let effects: Vec<Effect> = outstanding(&self.0.state).collect();
            let Some(next) = effects.iter().find_map(|effect| self.0.answer(effect)) else { return };
            self.0.send(next);
        }
        panic!("the runs do not settle")
    }

    fn push(&mut self, number: u128, git: GitOrigin, text: &str) {
        let repo_id = self.0.state.repositories.get(&REPO.into()).expect("it is connected").id;
        let sha = if git.sha.is_empty() { number.to_string().into() } else { git.sha.clone() };
        self.start(number, Some(GitOrigin { repo: REPO.into(), repo_id, sha, ..git }), text);
    }

    fn start(&mut self, number: u128, git: Option<GitOrigin>, text: &str) {
        let definition = compiled(text);
        let mut create = CreateRun::new(run_id(number), definition.id);
        (create.body, create.origin.git) = (Some(definition), git.map(Arc::new));
        self.send(Command::CreateRun(Box::new(create)));
    }

    fn rerun(&mut self, earlier: u128, number: u128, is_forced: bool) {
        let old = self.run(run_id(earlier));
        let mut create = CreateRun::new(run_id(number), old.definition);
        (create.origin, create.age) = (old.origin.clone(), old.age.filter(|_| !is_forced));
        create.earlier = Some(Earlier { run: old.id, how: Repeat::Rerun });
        self.send(Command::CreateRun(Box::new(create)));
    }

    fn run(&self, id: RunId) -> &Run {
        self.0.state.runs.latest(&id).expect("the run exists")
    }

    fn around(&self, id: RunId) -> impl Iterator<Item = &Run> {
        std::iter::successors(Some(self.run(id)), |run| Some(self.run(run.parent.as_ref()?.run)))
    }

    fn task(&self, number: u128) -> Option<(RunId, StepIx)> {
        let mut steps = self.0.state.tasks.iter().filter_map(|(id, _)| id.step());
        steps.find(|(id, _)| self.around(*id).any(|run| run.id == run_id(number)))
    }

    fn request(&self, number: u128) -> Option<(RunId, StepIx)> {
        let all = self.0.state.approvals((run_id(0), 0), 99);
        all.into_iter().find(|(id, _)| self.around(*id).any(|run| run.id == run_id(number)))
    }

    /// Completes a task of each of these runs, in this order.
    fn finish(&mut self, numbers: &[u128]) {
        for number in numbers {
            let task =
                self.task(*number).map(|(run, step)| TaskId::Step(run, step)).expect("the run has a task");
            let assignment = self.0.state.tasks.get(&task).and_then(|task| task.assignment.as_ref());
            let token = assignment.expect("the task is running").token;
            self.send(Command::CompleteTask { task, token, output: Json::null() });
        }
    }

    fn decide(&mut self, number: u128, approved: bool) {
        let ((run, step), by) = (self.request(number).expect("the run asks"), "ann".into());
        self.send(Command::DecideApproval { run, step, approved, by, comment: None, output: Json::null() });
    }

    /// Compares the runs from 1 on. An ended run shows its error code or its conclusion.
    #[track_caller]
    fn check(&self, expected: &[&str]) {
        let phase = |number| {
            let run = self.run(run_id(number));
            match (run.conclusion, self.task(number)) {
                (Some(conclusion), _) => run.error.as_ref().map_or(conclusion.name(), |error| &*error.code),
                (None, Some((id, _))) if self.around(id).any(|run| run.environment().is_some()) => "deploys",
                (None, Some(_)) => "works",
                (None, None) if self.request(number).is_some() => "asks",
                (None, None) => "queues",
            }
        };
        assert_eq!((1..).take(expected.len()).map(phase).collect::<Vec<_>>(), expected);
    }

    /// The last completed and the last started deployment.
    fn deployments(&self) -> [String; 2] {
        let row = self.0.state.environment(REPO, "prod").expect("the environment exists");
        [&row.deployed, &row.latest].map(|last| {
            last.as_ref().map(|last| format!("{} {}", last.sha, last.status.name())).unwrap_or_default()
        })
    }
}

#[test]
fn only_allowed_branches_deploy() {
    let refused = "ENVIRONMENT_REFUSED";
    let tag = GitOrigin { branch: None, tag: Some("main".into()), ..on("main") };
    for (branches, git, expected) in [
        ("", on("main"), "deploys"),
        ("", tag.clone(), "deploys"),
        ("", on("topic"), refused),
        ("main", tag, refused),
        ("release/*", on("release/1.2"), "deploys"),
        ("release/*", on("main"), refused),
        ("*", GitOrigin { pr: Some(1), ..on("topic") }, refused),
    ] {
        let mut shop = Shop::new(branches, "");
        shop.push(1, git, DEPLOY);
        shop.push(2, GitOrigin { path: "typo".into(), ..on("main") }, &DEPLOY.replace("prod", "prd"));
        shop.check(&[expected, refused]);
    }
}

#[test]
fn a_file_that_is_run_by_hand_does_not_deploy() {
    let mut shop = Shop::new("", "");
    shop.start(1, None, &DEPLOY.replace("pass", "fail"));
    shop.check(&["gated"]);
}

#[test]
fn a_newer_run_replaces_a_request_once_it_reaches_the_environment() {
    let (mut shop, file) = (Shop::new("", "ann"), RACE.replace("concurrency: { limit: 9 }", ""));
    shop.push(1, on("main"), &file);
    shop.push(2, on("main"), &file);
    shop.check(&["works", "queues"]);
    shop.finish(&[1]);
    shop.check(&["asks", "works"]);
    shop.finish(&[2]);
    shop.check(&["gated", "asks"]);
    shop.decide(2, true);
    shop.push(3, on("main"), DEPLOY);
    shop.decide(3, true);
    shop.push(4, on("main"), DEPLOY);
    shop.check(&["gated", "deploys", "queues", "asks"]);
    shop.decide(4, false);
    shop.finish(&[2]);
    shop.check(&["gated", "success", "deploys", "APPROVAL_REJECTED"]);
    assert_eq!(shop.deployments(), ["2 completed", "3 running"]);
}

#[test]
fn a_replaced_request_does_not_fail_a_rerun() {
    let mut shop = Shop::new("", "ann");
    shop.push(1, on("main"), DEPLOY);
    shop.decide(1, false);
    shop.rerun(1, 2, false);
    shop.push(3, on("main"), DEPLOY);
    shop.check(&["APPROVAL_REJECTED", "gated", "asks"]);
}

#[test]
fn a_request_names_its_item() {
    let mut shop = Shop::new("", "ann");
    shop.push(1, on("main"), &DEPLOY.replace("id: deploy,", "id: deploy, foreach: { items: [eu] },"));
    let (id, _) = shop.request(1).expect("the run asks");
    let Some(orc_domain::Work::Approval(request)) = shop.run(id).steps[0].work.as_deref() else {
        panic!("the step has no request")
    };
    assert_eq!(scope::parsed(request)["prompt"], r#"Deploy "eu" from commit 1 (main) of acme/shop to prod?"#);
}

#[test]
fn another_ref_or_a_schedule_does_not_silently_drop_a_deployment() {
    let tag = |name: &str| GitOrigin { branch: None, tag: Some(name.into()), ..on("main") };
    let nightly = GitOrigin { event: orc_domain::GitEvent::Schedule, ..on("main") };
    for (older, newer) in [(tag("v1"), on("main")), (tag("v1"), tag("v2")), (on("main"), nightly)] {
        let mut shop = Shop::new("", "ann");
        shop.push(1, older, DEPLOY);
        shop.push(2, newer, DEPLOY);
        shop.check(&["asks", "asks"]);
        shop.decide(2, true);
        shop.finish(&[2]);
        shop.decide(1, true);
        shop.check(&["DEPLOYMENT_OUTDATED", "success"]);
    }
}

#[test]
fn other_files_and_side_branches_withdraw_no_request() {
    let mut shop = Shop::new("*", "ann");
    shop.push(1, on("main"), DEPLOY);
    shop.push(2, on("topic"), DEPLOY);
    shop.push(3, GitOrigin { path: "other".into(), sha: "1".into(), ..on("main") }, DEPLOY);
    shop.check(&["asks", "asks", "asks"]);
    for number in [3, 2, 1] {
        shop.decide(number, true);
    }
    shop.check(&["queues", "queues", "deploys"]);
    shop.finish(&[3, 1]);
    shop.check(&["success", "DEPLOYMENT_OUTDATED", "success"]);
}

#[test]
fn a_new_commit_does_not_interrupt_a_deployment() {
    let mut shop = Shop::new("topic", "");
    shop.push(1, on("topic"), DEPLOY);
    shop.push(2, on("topic"), DEPLOY);
    shop.check(&["deploys", "queues"]);
    shop.finish(&[1]);
    shop.check(&["success", "deploys"]);
}

#[test]
fn an_older_run_deploys_only_by_force() {
    let mut shop = Shop::new("", "");
    shop.push(1, on("main"), RACE);
    shop.push(2, GitOrigin { path: "other".into(), ..on("main") }, RACE);
    shop.push(3, on("main"), RACE);
    shop.finish(&[3, 3, 1, 2]);
    shop.rerun(1, 4, false);
    shop.finish(&[4]);
    shop.rerun(1, 5, true);
    shop.finish(&[5, 5]);
    shop.check(&["gated", "DEPLOYMENT_OUTDATED", "success", "DEPLOYMENT_OUTDATED", "success"]);
    assert_eq!(shop.deployments(), ["1 completed", "1 completed"]);
}

#[test]
fn a_change_of_the_environment_reaches_waiting_deployments() {
    let mut shop = Shop::new("*", "");
    for (number, branch) in [(1, "a"), (2, "b"), (3, "c")] {
        shop.push(number, on(branch), DEPLOY);
    }
    shop.set(None, Some("ann"));
    shop.check(&["deploys", "asks", "asks"]);
    shop.set(Some("c d"), None);
    shop.push(4, on("d"), DEPLOY);
    shop.check(&["deploys", "ENVIRONMENT_REFUSED", "asks", "asks"]);
    shop.send(RepositoryCommand::RemoveEnvironment { name: REPO.into(), environment: "prod".into() });
    shop.check(&["deploys", "ENVIRONMENT_REFUSED", "ENVIRONMENT_REFUSED", "ENVIRONMENT_REFUSED"]);
}

#[test]
fn one_approval_covers_a_block_and_its_wait_is_not_timed() {
    let mut shop = Shop::new("", "ann");
    let file =
        "steps: [{ id: all, environment: \"${{ 'pr' + 'od' }}\", timeout: 1m, finally: [{ action: hang }],
        steps: [{ id: migrate, action: hang, environment: prod }, { id: deploy, action: fail }] }]";
    shop.push(1, on("main"), file);
    shop.0.now = shop.0.now + Duration::from_secs(7 * 24 * 3_600);
    shop.send(Command::AdvanceTime);
    shop.decide(1, true);
    shop.finish(&[1]);
    shop.check(&["deploys"]);
    shop.finish(&[1]);
    assert_eq!(shop.deployments(), ["", "1 failed"]);
}

#[test]
fn a_block_whose_steps_are_all_skipped_is_no_deployment() {
    for steps in [
        "{ action: pass, if: WANTED }",
        "{ steps: [{ action: pass, if: WANTED }] }",
        "{ foreach: { items: [1, 2] }, steps: [{ action: pass, if: WANTED }] }",
    ] {
        let file = |wanted: &str| {
            format!("steps: [{{ id: all, environment: prod, steps: [{steps}] }}]").replace("WANTED", wanted)
        };
        let mut shop = Shop::new("", "");
        shop.push(1, on("main"), &file("1 < 2"));
        shop.push(2, on("main"), &file("2 < 1"));
        assert_eq!(shop.deployments(), ["1 completed", "1 completed"], "{steps}");
        // The skipped block has not made the first commit outdated.
        shop.rerun(1, 3, false);
        shop.check(&["success", "success", "success"]);
    }
}

#[test]
fn a_step_never_works_in_another_environment_than_it_names() {
    let (mut shop, change) = (Shop::new("", ""), ProtectionChange::default());
    shop.send(RepositoryCommand::SetEnvironment { name: REPO.into(), environment: "test".into(), change });
    let inner = format!("{{ id: inner, environment: test, {DEPLOY} }}");
    shop.push(1, on("main"), &format!("steps: [{{ id: outer, environment: prod, steps: [{inner}] }}]"));
    shop.check(&["ENVIRONMENT_REFUSED"]);
}

const UNDONE: &str = "concurrency: { limit: 9 }
steps:
  - { id: deploy, action: pass, environment: prod, compensate: { action: hang } }
  - { id: check, action: hang, if: always() }
  - { id: broken, action: fail, if: always() }";

#[test]
fn a_rollback_works_in_the_environment_unless_a_newer_run_has_deployed() {
    let mut shop = Shop::new("", "ann");
    for number in [1, 2] {
        shop.push(number, on("main"), UNDONE);
        shop.decide(number, true);
    }
    shop.finish(&[1, 2]);
    shop.check(&["BROKEN", "deploys"]);
    shop.finish(&[2]);
    assert_eq!(shop.deployments(), ["2 rolledBack", "2 rolledBack"]);
}

#[test]
fn the_rollback_of_unapproved_items_stays_outside_the_environment() {
    let mut shop = Shop::new("", "ann");
    shop.push(1, on("main"), &UNDONE.replace("id: deploy,", "id: deploy, foreach: { items: [1] },"));
    shop.push(2, on("main"), DEPLOY);
    shop.finish(&[1]);
    shop.check(&["works", "asks"]);
}

#[test]
fn mistakes_in_environment_are_explained() {
    let config = orc_domain::ClusterConfig::default();
    let compiler = crate::definition::Compiler::new(&config);
    for (fields, part) in [
        ("environment: { A: b }", "`env` sets variables"),
        ("environment: a/b", "1 to 64 letters"),
        ("environment: prod, concurrency: { group: g }", "one at a time already"),
    ] {
        let Err(errors) = compiler.text(&format!("name: W\nsteps: [{{ id: a, run: make, {fields} }}]"))
        else {
            panic!("{fields} is accepted")
        };
        assert!(errors.render("file").contains(part), "{}", errors.render("file"));
    }
}
