//! Limits on concurrent runs: concurrency groups and `dedupe` values.

use crate::tests::{calls::calls, *};

fn one_step() -> Vec<StepDef> {
    vec![step("one", &[], does("a"))]
}

const ALL_RULES: [Rules; 2] = [Rules::V0, Rules::V1];

impl Cluster {
    /// Creates a run of the workflow `other` in the concurrency group `g`.
    fn create_in(&mut self, id: u128, limit: u32, on_conflict: OnConflict) -> Result<Answer, Rejection> {
        let name: WorkflowName = "other".parse().expect("a legal name");
        if !self.state.workflows.contains(&name) {
            self.ok(crate::tests::workflows::applied("other", 1));
        }
        let definition = definition(9, one_step());
        let workflow = Some(WorkflowRef { name, version: 1 });
        let create = CreateRun {
            body: Some(definition.clone()),
            group: Some(Group { name: "g".into(), limit, on_conflict }),
            origin: Origin { workflow, ..Origin::default() },
            ..CreateRun::new(run_id(id), definition.id)
        };
        self.propose(Command::CreateRun(Box::new(create))).result
    }

    /// Returns the started runs and the queued runs of the concurrency group `g`.
    fn in_group(&self) -> (Vec<RunId>, Vec<RunId>) {
        let workflow = if self.state.rules() == Rules::V0 { "test" } else { "other" };
        self.state.group(&workflow.into(), &"g".into())
    }

    fn statuses(&self, ids: &[u128]) -> Vec<&'static str> {
        ids.iter().map(|id| self.run(*id).status.name()).collect()
    }
}

#[test]
fn runs_of_a_full_group_wait_for_their_turn() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    for id in 1..=4 {
        cluster.create_in(id, 2, OnConflict::Queue).unwrap();
    }
    cluster.start_run(5, one_step());
    assert_eq!(cluster.statuses(&[1, 2, 3, 4, 5]), ["running", "running", "queued", "queued", "running"]);
    assert_eq!(cluster.in_group().1, [run_id(3), run_id(4)]);
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(cluster.statuses(&[3, 4]), ["running", "queued"]);
    cluster.ok(Command::CancelRun { run: run_id(4), reason: "no".into() });
    assert_eq!(cluster.statuses(&[4]), ["cancelled"]);
}

#[test]
fn a_full_concurrency_group_can_reject_runs() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.create_in(1, 1, OnConflict::Reject).unwrap();
    let busy = Rejection::GroupBusy { group: "g".into(), limit: 1, run: run_id(1) };
    assert_eq!(cluster.create_in(2, 1, OnConflict::Reject), Err(busy));
    cluster.complete(step_task(1, 0), "1");
    cluster.create_in(2, 1, OnConflict::Reject).unwrap();
}

#[test]
fn a_new_run_can_cancel_older_runs_of_its_group() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.create_in(1, 1, OnConflict::CancelRunning).unwrap();
    cluster.create_in(2, 1, OnConflict::CancelRunning).unwrap();
    cluster.create_in(3, 1, OnConflict::CancelRunning).unwrap();
    assert_eq!(cluster.statuses(&[1, 2, 3]), ["cancelling", "cancelled", "queued"]);
    cluster.fail(step_task(1, 0), "CANCELLED");
    assert_eq!(cluster.statuses(&[1, 3]), ["cancelled", "running"]);
}

#[test]
fn a_duplicate_start_returns_the_live_run() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = definition(9, one_step());
    let create = |id, dedupe_key: &str| {
        let body = Some(definition.clone());
        let create =
            CreateRun { body, dedupe: Some(dedupe_key.into()), ..CreateRun::new(run_id(id), definition.id) };
        Command::CreateRun(Box::new(create))
    };
    let running = |id| Answer::Run { id: run_id(id), status: RunStatus::Running };
    assert_eq!(cluster.ok(create(1, "w")), running(1));
    assert_eq!(cluster.ok(create(2, "w")), running(1), "the call starts no second run");
    assert_eq!(cluster.ok(create(3, "other")), running(3));
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(cluster.ok(create(2, "w")), running(2));
}

#[test]
fn a_concurrency_group_is_scoped_to_its_workflow() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.create_in(1, 1, OnConflict::Queue).unwrap();
    let other = Arc::new(Definition::new(DefinitionId([1; 16]), "another", linked(one_step())));
    let group = Some(Group { name: "g".into(), limit: 1, on_conflict: OnConflict::Queue });
    let create = CreateRun { body: Some(other.clone()), group, ..CreateRun::new(run_id(2), other.id) };
    cluster.ok(Command::CreateRun(Box::new(create)));
    assert_eq!(cluster.statuses(&[1, 2]), ["running", "running"]);
}

/// Fills the cache of unused definitions to its limit.
fn fill_definition_cache(cluster: &mut Cluster) {
    for id in 1_000..2_001 {
        cluster.start_run(id, one_step());
        cluster.ok(Command::TerminateRun { run: run_id(id), reason: "now".into() });
    }
}

#[test]
fn replacing_a_run_does_not_evict_the_shared_definition() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    fill_definition_cache(&mut cluster);
    cluster.start_run(1, one_step());
    cluster.create_in(2, 1, OnConflict::CancelRunning).unwrap();
    cluster.create_in(3, 1, OnConflict::CancelRunning).unwrap();
    assert_eq!(cluster.statuses(&[2, 3]), ["cancelled", "queued"]);
}

#[test]
fn replacing_a_child_run_does_not_evict_the_shared_definition() {
    for (detach, rules) in [false, true].into_iter().flat_map(|detach| ALL_RULES.map(|rules| (detach, rules)))
    {
        let mut cluster = Cluster::under(rules);
        fill_definition_cache(&mut cluster);
        cluster.connect(ANN, 10, vec![]);
        cluster.create_in(1, 1, OnConflict::Queue).unwrap();
        let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::CancelRunning };
        for id in [2, 3] {
            let (whole, start) = calls(detach, Some(group.clone()));
            cluster.ok(create_run(id, &Arc::new(whole)));
            cluster.evaluated(id, 0, start);
        }
        let (_, waiting) = cluster.in_group();
        assert_eq!(waiting.len(), 1, "the second child cancels the first");
    }
}

#[test]
fn a_child_run_overtakes_runs_that_wait_for_a_run_slot() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 10, vec![]);
    let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::Queue };
    let (whole, start) = calls(false, Some(group));
    cluster.ok(create_run(1, &Arc::new(whole)));
    cluster.create_in(2, 1, OnConflict::Queue).unwrap();
    cluster.evaluated(1, 0, start);
    let child = cluster.children(1)[0];
    assert_eq!(cluster.state.runs.get(&child).map(|run| run.status), Some(RunStatus::Running));
    cluster.complete(TaskId::Step(child, 0), "1");
    cluster.complete(step_task(1, 1), "1");
    assert_eq!(cluster.statuses(&[1, 2]), ["completed", "running"]);
}

#[test]
fn a_group_starts_top_level_and_child_runs_in_arrival_order() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::Queue };
    let (whole, start) = calls(false, Some(group));
    cluster.ok(create_run(1, &Arc::new(whole)));
    cluster.create_in(2, 1, OnConflict::Queue).unwrap();
    cluster.create_in(3, 1, OnConflict::Queue).unwrap();
    cluster.pass(Duration::from_millis(1));
    cluster.evaluated(1, 0, start);
    let child = cluster.children(1)[0];
    cluster.pass(Duration::from_millis(1));
    cluster.create_in(4, 1, OnConflict::Queue).unwrap();
    let group = |cluster: &Cluster| cluster.in_group();
    assert_eq!(group(&cluster), (vec![run_id(2)], vec![run_id(3), child, run_id(4)]));
    cluster.complete(step_task(2, 0), "1");
    assert_eq!(group(&cluster), (vec![run_id(3)], vec![child, run_id(4)]));
    cluster.complete(step_task(3, 0), "1");
    assert_eq!(group(&cluster), (vec![child], vec![run_id(4)]));
}

/// Creates a run of the stored workflow `name`.
fn stored_run(id: u128, name: &str, group: Option<Group>, dedupe_key: Option<&str>) -> Command {
    let definition = definition(u128::from(name.as_bytes()[4]), one_step());
    let workflow = Some(WorkflowRef { name: name.parse().expect("a legal name"), version: 1 });
    let create = CreateRun {
        body: Some(definition.clone()),
        group,
        dedupe: dedupe_key.map(Text::from),
        origin: Origin { workflow, ..Origin::default() },
        ..CreateRun::new(run_id(id), definition.id)
    };
    Command::CreateRun(Box::new(create))
}

impl Cluster {
    /// Applies two workflows with different ids but the same title.
    fn staging_and_production(&mut self) {
        for (number, name) in [(1, "app-staging"), (2, "app-prod")] {
            self.ok(crate::tests::workflows::applied(name, number));
        }
    }
}

#[test]
fn starting_staging_does_not_cancel_production_which_has_the_same_title() {
    let statuses = |rules| {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        cluster.staging_and_production();
        let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::CancelRunning };
        cluster.ok(stored_run(1, "app-prod", Some(group.clone()), Some("4f2a")));
        let answer = cluster.ok(stored_run(2, "app-staging", Some(group), Some("4f2a")));
        (cluster.run(1).status.name(), answer)
    };
    let started = |id, status| Answer::Run { id: run_id(id), status };
    assert_eq!(statuses(Rules::V1), ("running", started(2, RunStatus::Running)));
    assert_eq!(statuses(Rules::V0), ("running", started(1, RunStatus::Running)), "V0 deduplicates by title");
}

#[test]
fn a_workflow_keeps_its_groups_when_its_title_changes() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.staging_and_production();
    let group = || Some(Group { name: "g".into(), limit: 1, on_conflict: OnConflict::Queue });
    cluster.ok(stored_run(1, "app-prod", group(), None));
    let Command::CreateRun(mut renamed) = stored_run(2, "app-prod", group(), None) else { unreachable!() };
    let other = Arc::new(Definition::new(DefinitionId([9; 16]), "Deploy", linked(one_step())));
    (renamed.definition, renamed.body) = (other.id, Some(other));
    cluster.ok(Command::CreateRun(renamed));
    assert_eq!(cluster.statuses(&[1, 2]), ["running", "queued"]);
}

#[test]
fn a_stopping_run_does_not_suppress_duplicates() {
    let answers = |rules| {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        cluster.staging_and_production();
        cluster.ok(stored_run(1, "app-prod", None, Some("w")));
        cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
        assert_eq!(cluster.run(1).status, RunStatus::Cancelling);
        let Answer::Run { id, .. } = cluster.ok(stored_run(2, "app-prod", None, Some("w"))) else {
            unreachable!()
        };
        cluster.fail(step_task(1, 0), "CANCELLED");
        let Answer::Run { id: later, .. } = cluster.ok(stored_run(3, "app-prod", None, Some("w"))) else {
            unreachable!()
        };
        [id, later]
    };
    assert_eq!(answers(Rules::V1), [run_id(2); 2], "the second run replaces the cancelled run");
    assert_eq!(answers(Rules::V0), [run_id(1), run_id(3)]);
}

/// Starts a run of a workflow that calls itself. All resulting runs share one concurrency group.
fn calls_itself(rules: Rules, on_conflict: OnConflict, detach: bool) -> Cluster {
    let mut cluster = Cluster::under(rules);
    cluster.connect(ANN, 10, vec![]);
    let group = Group { name: "g".into(), limit: 1, on_conflict };
    let (whole, start) = calls(detach, Some(group.clone()));
    let Evaluation::Child(start) = start else { unreachable!("the call starts a child") };
    let origin = Origin { workflow: Some(start.workflow.clone()), ..Origin::default() };
    cluster.ok(crate::tests::workflows::applied("other", 1));
    let whole = Arc::new(whole);
    let create = CreateRun {
        body: Some(whole.clone()),
        group: Some(group),
        origin,
        ..CreateRun::new(run_id(1), whole.id)
    };
    cluster.ok(Command::CreateRun(Box::new(create)));
    let again = ChildStart { definition: whole.id, body: None, ..*start };
    cluster.evaluated(1, 0, Evaluation::Child(Box::new(again)));
    cluster
}

#[test]
fn a_recursive_call_shares_the_group_slot_of_its_caller() {
    for on_conflict in [OnConflict::Queue, OnConflict::Reject, OnConflict::CancelRunning] {
        let cluster = calls_itself(Rules::V1, on_conflict, false);
        let child = cluster.children(1)[0].0.as_u128();
        assert_eq!(cluster.statuses(&[1, child]), ["running", "running"], "{on_conflict:?}");
    }
    let cluster = calls_itself(Rules::V0, OnConflict::Queue, false);
    let child = cluster.children(1)[0].0.as_u128();
    assert_eq!(cluster.statuses(&[child]), ["queued"], "the child and its caller wait for each other");
}

#[test]
fn a_run_that_starts_the_next_one_is_not_cancelled_by_it() {
    let cluster = calls_itself(Rules::V1, OnConflict::CancelRunning, true);
    assert_eq!(cluster.statuses(&[1]), ["running"]);
    let next = cluster.state.runs.iter().find(|(id, _)| **id != run_id(1)).map(|(_, run)| run.status);
    assert_eq!(next, Some(RunStatus::Queued), "the next run is queued");
    let cluster = calls_itself(Rules::V0, OnConflict::CancelRunning, true);
    assert_eq!(cluster.statuses(&[1]), ["cancelled"]);
}
