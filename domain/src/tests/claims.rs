//! Pools and their claims.

use crate::{
    state::indexes::Indexes,
    tests::{
        workspaces::{code, join_offering, placed, shared},
        *,
    },
};

pub(super) const POOL: &str = "pool";
const SECOND: Duration = Duration::from_secs(1);
const ABILITIES: [(&str, &str); 3] = [("orc.job", "1"), ("orc.checkout", "1"), ("orc.seal", "1")];

pub(super) fn pool_registration(slots: u32) -> Command {
    let Command::RegisterComponent(mut info) = registration(POOL, slots) else { unreachable!() };
    let labels = [("orc.pool", "true"), ("orc.disk", POOL)].into_iter().chain(ABILITIES);
    info.labels = labels.map(|(name, value)| (name.into(), value.into())).collect();
    Command::RegisterComponent(info)
}

pub(super) fn worker_registration(claim: &ComponentId) -> Command {
    let Command::RegisterComponent(mut info) = registration(claim.as_str(), 2) else { unreachable!() };
    let labels = [("orc.claim", claim.as_str())].into_iter().chain(ABILITIES);
    info.labels = labels.map(|(name, value)| (name.into(), value.into())).collect();
    Command::RegisterComponent(info)
}

pub(super) fn opening(id: &ComponentId, process: &str, session: u128) -> Command {
    Command::OpenSession(Box::new(OpenSession {
        component: id.clone(),
        session: SessionId(Uuid::from_u128(session)),
        node: NodeId(1),
        held: Vec::new(),
        process: Some(process.into()),
        resumes: None,
    }))
}

pub(super) fn reporting(claim: &ComponentId, state: ClaimState, message: &str) -> Command {
    let report = ClaimReport { state, message: message.into(), faults: [].into() };
    Command::ReportClaims { pool: pool(), reports: [(claim.clone(), report)].into() }
}

pub(super) fn pool() -> ComponentId {
    POOL.parse().unwrap()
}

fn with_pool(slots: u32) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.ok(pool_registration(slots));
    cluster.ok(opening(&pool(), "bridge", 1));
    cluster
}

fn single(id: u128) -> TaskId {
    TaskId::Single(Uuid::from_u128(id))
}

impl Cluster {
    fn claims(&self) -> Vec<ComponentId> {
        assert_eq!(self.state.indexes, Indexes::of(&self.state));
        self.state.claims_of(&pool()).map(|(worker, _)| worker.id.clone()).collect()
    }

    fn claim_of(&self, task: TaskId) -> ComponentId {
        self.state.tasks.get(&task).and_then(|task| task.claim.clone()).expect("the task is claimed")
    }

    /// Connects the worker of a task's claim.
    fn start_worker(&mut self, task: TaskId) -> ComponentId {
        let claim = self.claim_of(task);
        self.ok(worker_registration(&claim));
        self.ok(opening(&claim, "first", self.rev.into()));
        claim
    }

    fn end_worker(&mut self, claim: &ComponentId) {
        self.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![SessionId(Uuid::from_u128(1))] });
        self.ok(reporting(claim, ClaimState::Ended, "evicted"));
    }

    fn submit_all(&mut self, ids: core::ops::RangeInclusive<u128>) {
        self.ok(Command::CreateTasks { tasks: ids.map(|id| new_task(id, "a", &[])).collect() });
    }
}

#[test]
fn a_job_with_parallel_steps_has_one_claim_and_its_worker_takes_no_other_job() {
    let mut cluster = with_pool(9);
    cluster.start_run(1, vec![shared(&[]), shared(&[]), shared(&[0, 1])]);
    assert_eq!(cluster.claims().len(), 1);
    let claim = cluster.start_worker(step_task(1, 0));
    cluster.ok(pool_registration(1));
    cluster.submit_all(1..=1);
    for step in 0..3 {
        assert_eq!(placed(&cluster, 1, step).map(|(worker, _)| worker), Some(claim.as_str()));
        cluster.complete(step_task(1, step), "1");
    }
    assert_eq!((cluster.task(1).status, &cluster.task(1).claim), (TaskStatus::Queued, &None));
    cluster.end_worker(&claim);
    assert_eq!(cluster.claims(), [cluster.claim_of(single(1))]);
}

fn with_label(def: StepDef) -> StepDef {
    StepDef { labels: [("os".into(), "mac".into())].into(), ..def }
}

#[test]
fn a_pool_gets_no_job_with_a_later_step_that_its_workers_cannot_take() {
    let mut cluster = with_pool(9);
    cluster.start_run(1, vec![shared(&[]), with_label(shared(&[0]))]);
    assert_eq!(cluster.claims(), []);
    join_offering(&mut cluster, ANN, 1, &[("orc.disk", ANN), ("os", "mac")], "b");
    assert_eq!(placed(&cluster, 1, 0), Some((ANN, false)));
}

#[test]
fn a_step_that_the_worker_of_its_claim_cannot_take_fails_at_once() {
    // The job begins before the cluster knows a pool, so its first step does not demand the label.
    let mut cluster = Cluster::new();
    cluster.start_run(1, vec![shared(&[]), with_label(shared(&[0]))]);
    cluster.ok(pool_registration(1));
    cluster.ok(opening(&pool(), "bridge", 1));
    cluster.start_worker(step_task(1, 0));
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(code(&cluster, 1), "NOT_IN_POD");
}

#[test]
fn no_time_limit_of_an_attempt_runs_while_the_pool_reports_why_its_worker_waits() {
    let mut cluster = with_pool(1);
    cluster
        .ok(Command::CreateTasks { tasks: vec![NewTask { timeout: Some(SECOND), ..new_task(1, "a", &[]) }] });
    let claim = cluster.claim_of(single(1));
    for _ in 0..10 {
        cluster.pass(25 * SECOND);
        cluster.ok(reporting(&claim, ClaimState::Live, "no machine has room"));
    }
    let obstacle = cluster.state.obstacles().of(cluster.task(1)).unwrap().to_string();
    assert_eq!(obstacle, format!("the worker {claim}, which the pool pool is starting: no machine has room"));
    assert_eq!(cluster.start_worker(single(1)), claim);
    assert_eq!((cluster.task(1).status, cluster.task(1).attempts), (TaskStatus::Running, 1));
}

#[test]
fn a_claim_without_reports_expires_and_admits_no_late_worker() {
    let mut cluster = with_pool(1);
    cluster.submit_all(1..=1);
    let claim = cluster.claim_of(single(1));
    cluster.connect(ANN, 1, vec![]);
    assert_eq!(cluster.task(1).status, TaskStatus::Queued);
    cluster.pass(Workspace::absence_max(cluster.state.config()));
    assert_eq!(cluster.task(1).assignment.as_ref().unwrap().component.as_str(), ANN);
    assert_eq!(cluster.refused(worker_registration(&claim)), Rejection::ClaimClosed { component: claim });
}

#[test]
fn a_free_worker_goes_before_a_pool() {
    let mut cluster = with_pool(9);
    cluster.connect(ANN, 1, vec![]);
    cluster.submit_all(1..=2);
    assert_eq!(
        (cluster.task(1).status, cluster.claims()),
        (TaskStatus::Running, vec![cluster.claim_of(single(2))])
    );
}

#[test]
fn claims_count_towards_the_limit_of_running_tasks() {
    let mut cluster = with_pool(9);
    cluster.configure(|config| config.tasks_running_max = 2);
    cluster.submit_all(1..=5);
    cluster.connect(ANN, 9, vec![]);
    cluster.start_worker(single(2));
    assert_eq!((cluster.claims().len(), cluster.state.counts().tasks_running), (2, 1));
    assert_eq!(cluster.state.counts().tasks_queued, 4);
}

#[test]
fn fairness_keys_take_turns_at_a_pool() {
    let mut cluster = Cluster::new();
    let keyed = |id, key: &str| {
        let fairness = Some(Fairness { key: key.into(), weight: 1 });
        let scheduling = Scheduling { rate_limits: vec![], fairness, labels: Labels::new() };
        NewTask { scheduling: Some(scheduling.into()), ..new_task(id, "a", &[]) }
    };
    cluster.ok(Command::CreateTasks {
        tasks: (1..=8).map(|id| keyed(id, if id < 7 { "x" } else { "y" })).collect(),
    });
    cluster.ok(pool_registration(4));
    cluster.ok(opening(&pool(), "bridge", 1));
    assert_eq!(Vec::from_iter((1..=8).filter(|id| cluster.task(*id).claim.is_some())), [1, 2, 7, 8]);
}

#[test]
fn a_claim_admits_one_process_and_keeps_the_limits_of_its_pool() {
    let mut cluster = with_pool(1);
    cluster.submit_all(1..=1);
    let claim = cluster.start_worker(single(1));
    cluster.ok(opening(&claim, "first", 100));
    let closed = |component: &ComponentId| Rejection::ClaimClosed { component: component.clone() };
    assert_eq!(cluster.refused(opening(&claim, "second", 101)), closed(&claim));

    let caller = Caller::Claim(cluster.state.claims_of(&pool()).next().unwrap().1.id);
    assert_eq!(cluster.refused(registration(ANN, 1).by(caller, None)), closed(&ANN.parse().unwrap()));
    assert_eq!(cluster.refused(reporting(&claim, ClaimState::Ended, "").by(caller, None)), closed(&pool()));
    let Command::RegisterComponent(mut info) = worker_registration(&claim) else { unreachable!() };
    info.labels.extend(["orc.pool", "orc.disk"].map(|name| (name.into(), "true".into())));
    cluster.ok(Command::RegisterComponent(info).by(caller, None));
    let worker = cluster.state.components.get(&claim).unwrap();
    assert_eq!((worker.is_pool, worker.owner(), &*worker.labels["orc.disk"]), (false, None, claim.as_str()));
}

#[test]
fn a_refusal_fails_the_step_and_a_cancel_ends_the_claim() {
    let mut cluster = with_pool(2);
    cluster.start_run(1, vec![shared(&[])]);
    cluster.start_run(2, vec![shared(&[])]);
    cluster.ok(Command::CancelRun { run: run_id(2), reason: "enough".into() });
    cluster.ok(reporting(&cluster.claim_of(step_task(1, 0)), ClaimState::Refused, "root is forbidden"));
    assert_eq!((code(&cluster, 1), cluster.claims()), ("POOL_REFUSED", vec![]));
}

#[test]
fn workers_that_end_before_they_begin_use_no_attempt_until_there_are_ten() {
    let mut cluster = with_pool(1);
    let mut deploy = shared(&[]);
    (deploy.options.has_effects, deploy.retry.limit, deploy.retry.lost_max) = (true, 1, 0);
    cluster.start_run(1, vec![deploy]);
    for _ in 0..10 {
        assert_eq!(cluster.run(1).status, RunStatus::Running);
        cluster.end_worker(&cluster.claim_of(step_task(1, 0)));
        cluster.pass(10 * SECOND);
    }
    assert_eq!((code(&cluster, 1), cluster.run(1).steps[0].attempts), ("POOL_UNFIT", 0));
}

#[test]
fn a_job_starts_again_under_a_new_claim_but_only_once_its_worker_is_gone() {
    let mut cluster = with_pool(1);
    let script = |id: &str, needs| StepDef {
        id: id.into(),
        labels: [("orc.checkout".into(), "1".into())].into(),
        ..shared(needs)
    };
    cluster.start_run(1, vec![script("build", &[]), script("test", &[0])]);
    let first = cluster.start_worker(step_task(1, 0));
    cluster.complete(step_task(1, 0), "1");
    cluster.ok(reporting(&first, ClaimState::Ended, "not listed"));
    assert_eq!(placed(&cluster, 1, 1), Some((first.as_str(), true)));
    cluster.end_worker(&first);
    let second = cluster.start_worker(step_task(1, 0));
    assert_eq!((placed(&cluster, 1, 0), second == first), (Some((second.as_str(), false)), false));
}

#[test]
fn a_deployment_whose_pod_has_only_vanished_waits_for_a_certain_end() {
    let mut cluster = with_pool(1);
    let mut deploy = shared(&[]);
    (deploy.options.has_effects, deploy.retry.limit, deploy.retry.lost_max) = (true, 1, 0);
    cluster.start_run(1, vec![deploy]);
    let claim = cluster.start_worker(step_task(1, 0));
    cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![SessionId(Uuid::from_u128(1))] });
    for _ in 0..10 {
        cluster.ok(reporting(&claim, ClaimState::Vanished, "not listed"));
        cluster.pass(25 * SECOND);
    }
    assert_eq!(placed(&cluster, 1, 0).map(|(worker, _)| worker), Some(claim.as_str()));
    cluster.ok(reporting(&claim, ClaimState::Ended, "it was evicted"));
    let error = cluster.run(1).error.as_ref().unwrap();
    assert_eq!(&*error.code, "OUTCOME_UNKNOWN");
    assert!(error.message.contains("went away (it was evicted) during the step"), "{error:?}");
}

#[test]
fn a_job_without_effects_does_not_wait_for_a_pod_that_has_vanished() {
    let mut cluster = with_pool(1);
    cluster.start_run(1, vec![shared(&[]), shared(&[0])]);
    let claim = cluster.start_worker(step_task(1, 0));
    cluster.complete(step_task(1, 0), "1");
    cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![SessionId(Uuid::from_u128(1))] });
    cluster.ok(reporting(&claim, ClaimState::Vanished, "not listed"));
    cluster.pass(10 * SECOND);
    assert_eq!((code(&cluster, 1), cluster.claims()), ("WORKSPACE_LOST", vec![]));
}

#[test]
fn a_lost_workspace_names_the_end_of_its_pod() {
    for is_drained in [false, true] {
        let mut cluster = with_pool(1);
        cluster.start_run(1, vec![shared(&[]), shared(&[0])]);
        let claim = cluster.start_worker(step_task(1, 0));
        cluster.complete(step_task(1, 0), "1");
        if is_drained {
            cluster.ok(Command::DrainComponent { component: claim.clone(), within: Some(SECOND) });
            cluster.pass(SECOND);
        }
        cluster.end_worker(&claim);
        cluster.pass(10 * SECOND);
        let error = cluster.run(1).error.as_ref().unwrap();
        assert!(&*error.code == "WORKSPACE_LOST" && error.message.contains("evicted"), "{error:?}");
    }
}

#[test]
fn a_step_that_outlasts_the_drain_of_its_pod_names_the_cause() {
    for has_effects in [false, true] {
        let (mut cluster, mut only) = (with_pool(1), shared(&[]));
        (only.options.has_effects, only.retry.limit, only.retry.lost_max) = (has_effects, 1, 0);
        cluster.start_run(1, vec![only]);
        let claim = cluster.start_worker(step_task(1, 0));
        cluster.ok(reporting(&claim, ClaimState::Live, "it is preempted"));
        cluster.ok(Command::DrainComponent { component: claim.clone(), within: Some(SECOND) });
        cluster.pass(SECOND);
        cluster.end_worker(&claim);
        let error = cluster.run(1).error.as_ref().unwrap();
        assert!(error.message.contains("it is preempted"), "{error:?}");
    }
}

#[test]
fn a_worker_that_a_pause_has_left_idle_is_no_failed_start() {
    let mut cluster = with_pool(1);
    cluster.start_run(1, vec![shared(&[])]);
    cluster.ok(Command::PauseRun { run: run_id(1) });
    let claim = cluster.start_worker(step_task(1, 0));
    cluster.end_worker(&claim);
    assert_eq!(cluster.claims(), []);
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    let task = cluster.state.tasks.get(&step_task(1, 0)).unwrap();
    assert_eq!((task.withdrawn_count, task.claim.is_some()), (0, true));
}

#[test]
fn under_older_rules_the_label_of_a_pool_means_nothing() {
    let mut cluster = Cluster::under(Rules::V6);
    join_offering(&mut cluster, POOL, 1, &[("orc.pool", "true")], "b");
    cluster.submit_all(1..=1);
    assert_eq!(cluster.task(1).status, TaskStatus::Running);
}
