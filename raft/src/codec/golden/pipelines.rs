//! Samples of the rows and extensions that need version 3 of the rules.

use orc_domain::{
    Artifact, ArtifactCommand, ArtifactContent, ArtifactDeletion, ArtifactEvent, ArtifactHold, ArtifactId,
    ArtifactKind, ArtifactPlace, ArtifactUpload, Block, DebounceRun, Fairness, Join, Loop, Placement,
    RateLimit, RateWindow, Scheduling, StepKind, StepOptions, TaskWorkspace, TemplateUse, WorkspaceKey,
    WorkspaceUse,
};

use super::*;

const MINUTE: Duration = Duration::from_secs(60);
const ARTIFACT: ArtifactId = ArtifactId(Uuid::from_u128(9));

pub(super) fn forms() -> Vec<(&'static str, String)> {
    let window = RateWindow { rate: rate(), slices: vec![(Timestamp(5), 2)] };
    let missing = Command::Artifact(ArtifactCommand::MarkMissing(ARTIFACT));
    let deleted = ArtifactEvent::Deleted { ids: vec![ARTIFACT], cause: ArtifactDeletion::Requested };
    let mut extended_run = run();
    extended_run.flow = Some(Box::default());
    vec![
        ("definition, extended", stored(&extended_definition())),
        ("run, extended", stored(&extended_run)),
        ("task, extended", stored(&extended_task())),
        ("workspace", stored(&workspace())),
        ("rate window", stored(&SchedulerRow::Window(window))),
        ("absence", stored(&SchedulerRow::Absence("disk".into(), Timestamp(6)))),
        ("debounced run", stored(&debounced())),
        ("artifact", stored(&artifact())),
        ("artifact hold", stored(&ArtifactHold(vec![id(1)]))),
        ("command, artifact", hex(&encode_proposal(&missing.into()))),
        ("event, artifact", event(Event::Artifact(deleted))),
    ]
}

fn rate() -> RateLimit {
    RateLimit { key: "api".into(), limit: 100, per: MINUTE }
}

fn extended_definition() -> Definition {
    let mut extended = definition();
    extended.options.vars = vec![("stage".into(), "1".into())];
    let template =
        TemplateUse { name: "check".into(), inputs: "{}".into(), schema: Json::null(), outputs: Vec::new() };
    let repeat = Loop { until: Some("output.ok".into()), every: MINUTE, rounds_max: 30 };
    let block = Block { body: 1, template: Some(template), repeat: Some(repeat), ..Block::default() };
    extended.steps[0].kind = StepKind::Block(Box::new(block));
    extended.steps[0].options = StepOptions {
        workspace: Some(WorkspaceUse { owner: 1, name: "build".into(), keep: Some(MINUTE) }),
        scheduling: Some(Box::new(Scheduling {
            labels: labels(),
            rate_limits: vec![rate()],
            fairness: None,
        })),
        join: Some(Join { count: 2, cancel: true }),
        manual: true,
        ..StepOptions::default()
    };
    extended
}

fn extended_task() -> Task {
    let Workspace { key, id, worker, .. } = workspace();
    let mut extended = task();
    extended.placement = Some(Box::new(Placement {
        rate_limits: vec![rate()],
        fairness: Some(Fairness { key: "team".into(), weight: 3 }),
        workspace: Some(TaskWorkspace { key, id, worker, must_exist: true, has_checkpoint: false }),
        has_setup: true,
        refusal: Some(failure()),
    }));
    extended
}

fn workspace() -> Workspace {
    Workspace {
        key: WorkspaceKey { run: id(1), owner: 1, name: "build".into() },
        id: "folder".into(),
        disk: Some("disk".into()),
        worker: Some(component().id),
        has_files: true,
        is_lost: false,
        keep: Some(MINUTE),
        expires_at: Some(Timestamp(7)),
        used_within: vec![(0, 2)],
        declared_name: None,
        is_on_claim: false,
        last_report: None,
        checkpoint: None,
        job: None,
    }
}

fn debounced() -> DebouncedRun {
    let last = DebounceRun {
        id: ("flow".parse().unwrap(), 4),
        trigger: "push".into(),
        key: "main".into(),
        seq: Some(5),
        quiet: MINUTE,
        wait_max: 2 * MINUTE,
        create: CreateRun::new(id(1), definition().id),
    };
    DebouncedRun { last, count: 3, first_at: Timestamp(1), due_at: Timestamp(2) }
}

fn artifact() -> Artifact {
    let upload = ArtifactUpload {
        id: ARTIFACT,
        kind: ArtifactKind::Cache,
        name: "deps".into(),
        task: task().id,
        token: Token(3),
        step: "build".into(),
    };
    let place = ArtifactPlace::Bucket { cluster: Uuid::from_u128(6), is_missing: true };
    let content = Some(ArtifactContent { sha256: [8; 32], bytes: 300, place });
    Artifact {
        upload,
        run: id(1),
        workflow: "flow".into(),
        at: Timestamp(4),
        seq: 5,
        content,
        scope: Default::default(),
        logs: None,
        checkpoint: None,
        compressed: None,
        used: None,
        is_expired: false,
    }
}
