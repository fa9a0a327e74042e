//! Checkpoints: fencing, moving a workspace, sessions, readers and retention.

use crate::{
    CheckpointPart::{Base, Changes, Conversation, Final, Unsaved},
    state::indexes::Indexes,
    tests::{
        absence::lose_session,
        histories::{SeedReporter, seeds},
        random::Rng,
        workspaces::{GRACE, code, join, join_offering, leave, placed, repeat, shared},
        *,
    },
};

/// Ann executes the first of two steps. Bob is idle, and so is a worker that knows no checkpoints.
fn started() -> Cluster {
    let mut cluster = Cluster::new();
    join(&mut cluster, ANN, 1, &[("orc.disk", ANN)]);
    cluster.start_run(1, vec![shared(&[]), StepDef { id: "next".into(), ..shared(&[0]) }]);
    join(&mut cluster, "old", 9, &[("orc.disk", "old")]);
    join(&mut cluster, BOB, 2, &[("orc.disk", BOB), ("orc.checkpoint", "1")]);
    cluster
}

fn key(name: &str) -> Sealed {
    Sealed { key_id: name.into(), bytes: vec![1] }
}

fn begin(cluster: &mut Cluster, task: TaskId, part: CheckpointPart, session: Option<&str>) -> ArtifactId {
    let (id, name) = (
        ArtifactId(Uuid::from_u128(cluster.rev.into())),
        session.map_or_else(|| alloc::format!("{part:?}").into(), Text::from),
    );
    let (kind, token) = (ArtifactKind::Checkpoint, cluster.token(task));
    let upload = ArtifactUpload { id, kind, name, task, token, step: "s".into() };
    let command =
        CheckpointCommand::Begin { upload, part, session: session.map(Text::from), key: key("old") };
    cluster.ok(Command::Artifact(ArtifactCommand::Checkpoint(command.into())));
    id
}

/// Returns whether the file was stored.
fn finish(cluster: &mut Cluster, id: ArtifactId) -> bool {
    finish_with(cluster, id, 0)
}

fn finish_with(cluster: &mut Cluster, id: ArtifactId, hash: u8) -> bool {
    let content =
        ArtifactContent { sha256: [hash; 32], bytes: 1, place: ArtifactPlace::Nodes(vec![NodeId(1)]) }.into();
    let limits = ArtifactLimits { file: 9, run: 99, caches: 0 };
    cluster.propose(Command::Artifact(ArtifactCommand::Finish { id, content, limits }));
    cluster.state.artifacts.get(&id).is_some_and(|file| file.content.is_some())
}

pub(super) fn put(
    cluster: &mut Cluster,
    task: TaskId,
    part: CheckpointPart,
    session: Option<&str>,
) -> ArtifactId {
    let id = begin(cluster, task, part, session);
    assert!(finish(cluster, id));
    id
}

/// Whether the task finds a conversation, and if so, whether that is its own unfinished work.
fn finds(cluster: &Cluster, task: TaskId, session: Option<&str>) -> Option<bool> {
    let found = cluster.state.continuation(task, session).unwrap();
    found.conversation.map(|_| found.is_interrupted)
}

fn wanted(cluster: &Cluster) -> Vec<ArtifactId> {
    assert_eq!(Indexes::of(&cluster.state), cluster.state.indexes);
    cluster
        .state
        .artifacts
        .iter()
        .filter(|(_, file)| cluster.state.wants_artifact(file))
        .map(|(id, _)| *id)
        .collect()
}

#[test]
fn a_workspace_moves_only_with_the_work_of_all_completed_steps() {
    // The parts that the completed step has stored, and those of the interrupted step.
    for (first, second, moves) in [
        (vec![Base, Final], vec![], true),
        (vec![], vec![Base], true),
        (vec![Base, Changes], vec![], false),
        (vec![Base, Changes], vec![Changes], true),
        (vec![Base, Final], vec![Unsaved], false),
        (vec![Unsaved], vec![Base], true),
        (vec![Final], vec![], false),
    ] {
        let mut cluster = started();
        for part in &first {
            put(&mut cluster, step_task(1, 0), *part, None);
        }
        cluster.complete(step_task(1, 0), "null");
        for part in &second {
            put(&mut cluster, step_task(1, 1), *part, None);
        }
        let folder = cluster.state.workspaces_of(run_id(1))[0].0.id.clone();
        leave(&mut cluster, ANN);
        cluster.pass(GRACE);
        let expected = if moves { (Some((BOB, true)), "") } else { (None, WORKSPACE_LOST) };
        assert_eq!((placed(&cluster, 1, 1), code(&cluster, 1)), expected, "{first:?} {second:?}");
        assert_eq!(cluster.state.workspaces_of(run_id(1))[0].0.id != folder, moves);
        assert!(wanted(&cluster).len() <= 2);
    }
}

#[test]
fn a_workspace_leaves_a_lost_worker_although_its_attempt_has_got_more_time() {
    for time_left in [Duration::from_secs(1), Duration::from_hours(1)] {
        let (mut cluster, task) = (started(), step_task(1, 0));
        put(&mut cluster, task, Base, None);
        let token = cluster.token(task);
        cluster.ok(Command::ExtendAttempt { task, token, time_left });
        lose_session(&mut cluster, ANN);
        cluster.pass(Duration::from_secs(5));
        assert_eq!(cluster.token(task), token);
        cluster.pass(GRACE);
        assert_eq!(placed(&cluster, 1, 0).map(|(worker, _)| worker), Some(BOB), "{time_left:?}");
    }
}

#[test]
fn a_late_upload_does_not_replace_a_checkpoint() {
    let (mut cluster, task) = (started(), step_task(1, 0));
    let overtaken = begin(&mut cluster, task, Changes, None);
    let base = put(&mut cluster, task, Base, None);
    assert!(!finish(&mut cluster, overtaken));
    let of_lost_attempt = begin(&mut cluster, task, Changes, None);
    leave(&mut cluster, ANN);
    assert!(!finish(&mut cluster, of_lost_attempt));
    assert_eq!(wanted(&cluster), [base]);
}

#[test]
fn a_session_lasts_until_the_run_completes_and_a_folder_until_its_workspace_expires() {
    let (mut cluster, [first, next]) = (started(), [step_task(1, 0), step_task(1, 1)]);
    let base = put(&mut cluster, first, Base, None);
    put(&mut cluster, first, Conversation, None);
    let session = put(&mut cluster, first, Conversation, Some("dev"));
    let names = [None, Some("dev"), Some("other")];
    assert_eq!(names.map(|name| finds(&cluster, first, name)), [Some(true), Some(true), None]);
    assert!(cluster.state.artifacts_of(&run_id(1)).is_empty());
    cluster.complete(first, "null");
    assert_eq!(names.map(|name| finds(&cluster, next, name)), [None, Some(false), None]);
    assert_eq!(wanted(&cluster), [base, session]);
    cluster.complete(next, "null");
    assert_eq!(wanted(&cluster), [base]);
    cluster.pass(Duration::from_hours(1));
    assert!(wanted(&cluster).is_empty());
}

#[test]
fn only_a_retry_continues_a_failed_run_and_reads_its_checkpoint() {
    let mut cluster = started();
    cluster.complete(step_task(1, 0), "null");
    let files = [Base, Conversation].map(|part| put(&mut cluster, step_task(1, 1), part, None));
    let readable = |cluster: &Cluster, worker: Option<&str>| {
        files.map(|id| cluster.state.task_needs_checkpoint(worker, cluster.state.artifacts.get(&id).unwrap()))
    };
    cluster.fail(step_task(1, 1), "BROKEN");
    leave(&mut cluster, ANN);
    repeat(&mut cluster, 1, 2, Repeat::Rerun, false);
    assert_eq!(readable(&cluster, None), [false; 2]);
    repeat(&mut cluster, 1, 3, Repeat::Retry, true);
    cluster.pass(GRACE);
    assert_eq!(placed(&cluster, 3, 1), Some((BOB, true)));
    assert_eq!(finds(&cluster, step_task(3, 1), None), Some(true));
    assert_eq!([None, Some("other")].map(|worker| readable(&cluster, worker)), [[true; 2], [false; 2]]);
}

#[test]
fn parallel_steps_cannot_share_a_session() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    cluster.start_run(1, vec![step("one", &[], does("a")), step("two", &[], does("a"))]);
    let uploads = [0, 1].map(|step| begin(&mut cluster, step_task(1, step), Conversation, Some("dev")));
    assert_eq!(uploads.map(|id| finish(&mut cluster, id)), [true, false]);
    let refused = cluster.state.continuation(step_task(1, 1), Some("dev")).err();
    assert_eq!(refused, Some(ArtifactRejection::SessionInUse("s".into())));
}

#[test]
fn the_key_of_a_checkpoint_follows_the_key_of_the_cluster() {
    let mut cluster = started();
    let id = put(&mut cluster, step_task(1, 0), Base, None);
    let rewrap = CheckpointCommand::Rewrap { id, key: key("new") };
    cluster.ok(Command::Artifact(ArtifactCommand::Checkpoint(rewrap.into())));
    let base = cluster.state.continuation(step_task(1, 0), None).unwrap().base.unwrap();
    assert_eq!(base.checkpoint.as_ref().unwrap().key, key("new"));
}

/// Like [`started`], but only Ann knows chains.
fn started_job(rules: Rules) -> Cluster {
    let mut cluster = Cluster::under(rules);
    join(&mut cluster, ANN, 1, &[("orc.disk", ANN), ("orc.job", "1")]);
    cluster.start_run(1, vec![shared(&[]), StepDef { id: "next".into(), ..shared(&[0]) }]);
    join(&mut cluster, "old", 9, &[("orc.disk", "old"), ("orc.checkpoint", "1")]);
    cluster
}

fn link(cluster: &Cluster, subject: CheckpointSubject, position: u8, is_final: bool) -> CheckpointPart {
    CheckpointPart::Link(CheckpointLink { subject, position, read_seq: cluster.state.meta.seq, is_final })
}

#[test]
fn chains_are_offered_only_if_every_worker_can_continue_them() {
    let is_offered =
        |cluster: &Cluster| cluster.state.continuation(step_task(1, 0), None).unwrap().chain_seq.is_some();
    let mut cluster = started_job(Rules::LATEST);
    assert_eq!([&cluster, &started_job(Rules::V5), &started()].map(is_offered), [true, false, false]);
    join_offering(&mut cluster, BOB, 1, &[("orc.checkpoint", "1")], "agent");
    assert!(is_offered(&cluster), "an older worker never gets the job");
    let mut cluster = started_agent();
    assert!(is_offered(&cluster));
    join_offering(&mut cluster, BOB, 1, &[("orc.checkpoint", "1")], "agent");
    assert!(!is_offered(&cluster));
}

/// Ann executes the first of two agents without a workspace.
fn started_agent() -> Cluster {
    let mut cluster = Cluster::new();
    join_offering(&mut cluster, ANN, 1, &[("orc.job", "1")], "agent");
    cluster.start_run(1, vec![step("one", &[], does("agent")), step("two", &[0], does("agent"))]);
    cluster.evaluated(1, 0, Evaluation::Proceed { config: None });
    cluster
}

fn put_chain(cluster: &mut Cluster, subject: CheckpointSubject, session: Option<&str>) {
    for position in 0..3 {
        let part = link(cluster, subject, position, position == 2);
        put(cluster, step_task(1, 0), part, session);
    }
}

#[test]
fn an_older_worker_that_joins_later_gets_no_chain() {
    for (case, session, next, worker) in [
        ("lost", None, step_task(1, 0), BOB),
        ("retried", None, step_task(2, 0), BOB),
        ("completed", Some("dev"), step_task(1, 1), BOB),
        ("completed", None, step_task(1, 1), "old"),
        ("whole", Some("dev"), step_task(1, 1), "old"),
    ] {
        let (mut cluster, first) = (started_agent(), step_task(1, 0));
        put_chain(&mut cluster, CheckpointSubject::Conversation, session);
        if case == "whole" {
            put(&mut cluster, first, Conversation, session);
        }
        if case == "retried" {
            cluster.fail(first, "BROKEN");
            let earlier = Some(Earlier { run: run_id(1), how: Repeat::Retry });
            let create = CreateRun::new(run_id(2), cluster.run(1).definition);
            cluster.ok(Command::CreateRun(CreateRun { earlier, starts_over: Some(false), ..create }.into()));
            cluster.evaluated(2, 0, Evaluation::Proceed { config: None });
        } else if case != "lost" {
            cluster.complete(first, "null");
            cluster.evaluated(1, 1, Evaluation::Proceed { config: None });
        }
        leave(&mut cluster, ANN);
        join_offering(&mut cluster, "old", 1, &[("orc.checkpoint", "1")], "agent");
        join_offering(&mut cluster, BOB, 1, &[("orc.job", "1")], "agent");
        let running = cluster.state.tasks.get(&next).unwrap().assignment.as_ref().unwrap();
        assert_eq!(running.component.as_str(), worker, "{case} {session:?}");
    }
}

#[test]
fn a_new_chain_has_the_room_of_the_old_one_and_counts_as_one_file() {
    let mut cluster = started_agent();
    put_chain(&mut cluster, CheckpointSubject::Folder, None);
    for (position, room) in [(0, 3), (2, 1), (3, 0)] {
        let part = link(&cluster, CheckpointSubject::Folder, position, false);
        let id = begin(&mut cluster, step_task(1, 0), part, None);
        let (file, index) = (cluster.state.artifacts.get(&id).unwrap(), &cluster.state.indexes.artifacts);
        assert_eq!(cluster.state.artifact_room(file, ArtifactLimits { file: 9, run: 3, caches: 0 }).0, room);
        assert_eq!([index.later_link_count, index.counted_with(file).unwrap().later_link_count], [2, 2]);
    }
}

#[test]
fn a_folder_that_has_grown_too_large_keeps_the_chain_of_its_job() {
    let (mut cluster, next) = (Cluster::new(), step_task(1, 1));
    let labels = [("orc.disk", ANN), ("orc.job", "1"), ("orc.checkout", "1")];
    join_offering(&mut cluster, ANN, 1, &labels, "agent");
    let agents = [("one", &[][..]), ("two", &[0]), ("three", &[1])].map(|(id, needs)| {
        let mut agent = StepDef { id: id.into(), kind: does("agent"), ..shared(needs) };
        agent.labels.insert("orc.checkout".into(), "1".into());
        agent
    });
    cluster.start_run(1, agents.into());
    cluster.evaluated(1, 0, Evaluation::Proceed { config: None });
    put_chain(&mut cluster, CheckpointSubject::Folder, None);
    cluster.complete(step_task(1, 0), "null");
    cluster.evaluated(1, 1, Evaluation::Proceed { config: None });
    let status = |cluster: &Cluster| {
        let row = &cluster.state.workspaces_of(run_id(1))[0].0;
        (cluster.state.can_rebuild(row), cluster.state.is_checkpoint_behind(row), wanted(cluster).len())
    };
    put(&mut cluster, next, Unsaved, None);
    assert_eq!(status(&cluster), (true, true, 4));
    let part = link(&cluster, CheckpointSubject::Folder, 3, false);
    put(&mut cluster, next, part, None);
    assert_eq!(status(&cluster), (true, false, 4));
    put(&mut cluster, next, Unsaved, None);
    cluster.complete(next, "null");
    assert!(!status(&cluster).0, "the chain lacks a completed agent");
}

#[test]
fn a_chain_moves_only_to_a_current_worker_and_is_released_whole() {
    let (mut cluster, [first, next]) = (started_job(Rules::LATEST), [step_task(1, 0), step_task(1, 1)]);
    for position in 0..3 {
        for subject in [CheckpointSubject::Conversation, CheckpointSubject::Folder] {
            let part = link(&cluster, subject, position, position == 2);
            put(&mut cluster, first, part, Some("dev"));
        }
    }
    cluster.complete(first, "null");
    leave(&mut cluster, ANN);
    cluster.pass(GRACE);
    assert_eq!(placed(&cluster, 1, 1), None);
    join(&mut cluster, BOB, 1, &[("orc.disk", BOB), ("orc.checkpoint", "1"), ("orc.job", "1")]);
    assert_eq!(placed(&cluster, 1, 1), Some((BOB, true)));
    assert_eq!((finds(&cluster, next, Some("dev")), wanted(&cluster).len()), (Some(false), 6));

    let found = cluster.state.continuation(next, Some("dev")).unwrap();
    for id in [found.conversation_chain[1].id(), found.folder_chain[1].id()] {
        cluster.ok(Command::Artifact(ArtifactCommand::Move { id, add: None, remove: vec![NodeId(1)] }));
    }
    let found = cluster.state.continuation(next, Some("dev")).unwrap();
    assert_eq!((found.conversation, found.base, found.folder_chain.len()), (None, None, 1));
    cluster.complete(next, "null");
    cluster.pass(Duration::from_hours(1));
    assert!(wanted(&cluster).is_empty());
}

/// Each request is the next checkpoint of one worker. It may arrive late, twice or never.
#[test]
fn random_delays_neither_break_a_chain_nor_turn_it_back() {
    let task = step_task(1, 0);
    let chain = |cluster: &Cluster| {
        Vec::from_iter(
            cluster.state.continuation(task, None).unwrap().folder_chain.into_iter().map(Artifact::id),
        )
    };
    for seed in seeds(64) {
        let (_reporter, mut rng, mut cluster) = (SeedReporter(seed), Rng(seed), started_job(Rules::LATEST));
        let (mut requests, mut newest) = (Vec::new(), 0);
        for last in 0..40 {
            let mut kept = chain(&cluster);
            kept.truncate(rng.below(8) as usize);
            requests.push((link(&cluster, CheckpointSubject::Folder, kept.len() as u8, false), kept));
            for arrival in 0..rng.below(3) {
                let number = last - rng.below(3).min(last);
                let (part, kept) = &requests[number as usize];
                let id = begin(&mut cluster, task, *part, None);
                if finish_with(&mut cluster, id, number as u8) {
                    assert_eq!(chain(&cluster), [kept.as_slice(), &[id]].concat());
                    assert!(number >= newest);
                    newest = number;
                } else {
                    assert!(number < last || arrival > 0, "an undisturbed upload is stored");
                    cluster.ok(Command::Artifact(ArtifactCommand::Abort(id)));
                }
                assert_eq!(wanted(&cluster), chain(&cluster));
            }
        }
        let of_other_base = begin(&mut cluster, task, Changes, None);
        assert!(!finish(&mut cluster, of_other_base));
        put(&mut cluster, task, Base, None);
        assert!(chain(&cluster).is_empty());
    }
}
