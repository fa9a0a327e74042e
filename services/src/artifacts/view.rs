//! Artifacts, caches and their events as the API shows them.

use orc_domain::{Artifact, ArtifactDeletion, ArtifactEvent, NodeId, Role, RunId, StepIx, TaskId};

use crate::{
    render::{data::Data, time},
    replica::Cluster,
};

pub fn artifact(file: &Artifact) -> orc_api::Artifact {
    let sha256 = file.content.as_ref().map(|content| hex::encode(content.sha256)).unwrap_or_default();
    let reference = orc_api::ArtifactRef::new(file.id().to_string(), sha256, file.bytes());
    let mut view = orc_api::Artifact::new(reference, &*file.upload.name, time(file.at));
    view.workflow = file.workflow.to_string();
    (view.scope, view.inline) = (file.scope.name.as_deref().map(str::to_owned), file.scope.is_file);
    view.run_id = file.run.to_string();
    view.step = file.upload.step.to_string();
    view.nodes = if file.is_lost() { Some(Vec::new()) } else { file.nodes().map(numbers) };
    let stream = file.compressed.as_ref().map(|compressed| &compressed.stream);
    (view.stored_bytes, view.stored_sha256) =
        stream.map(|stream| (stream.bytes, hex::encode(stream.sha256))).unzip();
    view.expired = file.is_expired;
    view
}

fn numbers(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|node| node.0).collect()
}

/// Returns the path of a live task's step, such as `matrix[2].build`. All rounds of a block have one path.
pub fn step_path(cluster: &Cluster, task: TaskId) -> String {
    let name = |run: RunId, step: StepIx| {
        let found = cluster.run(&run).and_then(|run| {
            Some(cluster.definition(&run.definition)?.block(run.block).get(usize::from(step))?.id.to_string())
        });
        found.unwrap_or_default()
    };
    let Some((mut run, step)) = task.step() else { return String::new() };
    let (mut head, mut tail) = (name(run, step), String::new());
    while let Some(parent) = cluster.run(&run).and_then(|run| run.parent.clone()) {
        run = parent.run;
        let (outer, index) = match parent.role {
            Role::Step(step) | Role::Round { step, .. } => (name(run, step), String::new()),
            Role::Item { step, index } | Role::Call { step, index } => {
                (name(run, step), format!("[{index}]"))
            }
            Role::Handler(job) => (job.name().to_owned(), String::new()),
        };
        // A step with `foreach` or `repeat` is wrapped in a step with the same id.
        tail = if outer == head { format!("{index}{tail}") } else { format!("{index}.{head}{tail}") };
        head = outer;
    }
    head + &tail
}

pub fn kind(event: &ArtifactEvent) -> &'static str {
    match event {
        ArtifactEvent::Begun(_) => "artifact.uploading",
        ArtifactEvent::Stored(_) => "artifact.stored",
        ArtifactEvent::Moved { .. } => "artifact.moved",
        ArtifactEvent::Deleted { .. } => "artifact.deleted",
        ArtifactEvent::Logs(_) => "artifact.logs",
        ArtifactEvent::Rewrapped { .. } => "artifact.rewrapped",
        ArtifactEvent::Found(_) => "artifact.found",
        ArtifactEvent::Used { .. } => "artifact.used",
        ArtifactEvent::Expired(_) => "artifact.expired",
    }
}

/// Returns the subject and the data of an event.
pub fn describe(event: &ArtifactEvent) -> (String, Data) {
    let data = Data::default();
    match event {
        ArtifactEvent::Begun(file) | ArtifactEvent::Stored(file) => {
            let public = file.content.as_ref().filter(|_| file.checkpoint.is_none());
            let data = data
                .text("artifactId", file.id())
                .text("name", &file.upload.name)
                .with("cache", file.is_cache())
                .maybe("checkpoint", file.checkpoint.as_ref().map(|_| true))
                .text("workflow", &file.workflow)
                .text("runId", file.run)
                .text("step", &file.upload.step)
                .maybe("bytes", file.content.as_ref().map(|content| content.bytes))
                .maybe("storedBytes", file.compressed.as_ref().map(|compressed| compressed.stream.bytes))
                .maybe("sha256", public.map(|content| hex::encode(content.sha256)))
                .maybe("nodes", file.nodes().map(numbers));
            (file.id().to_string(), data)
        }
        ArtifactEvent::Moved { id, nodes } => {
            (id.to_string(), data.text("artifactId", id).with("nodes", numbers(nodes)))
        }
        ArtifactEvent::Rewrapped { id, .. } | ArtifactEvent::Found(id) | ArtifactEvent::Used { id, .. } => {
            (id.to_string(), data.text("artifactId", id))
        }
        ArtifactEvent::Logs(changed) => {
            let ids = changed.put.iter().map(Artifact::id).chain(changed.deleted.iter().copied());
            let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
            (ids.first().cloned().unwrap_or_default(), data.with("artifactIds", ids))
        }
        ArtifactEvent::Expired(ids) => {
            let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
            (ids.first().cloned().unwrap_or_default(), data.with("artifactIds", ids))
        }
        ArtifactEvent::Deleted { ids, cause } => {
            let cause = match cause {
                ArtifactDeletion::Aborted => "aborted",
                ArtifactDeletion::Replaced => "replaced",
                ArtifactDeletion::Evicted => "evicted",
                ArtifactDeletion::Unused => "unused",
                ArtifactDeletion::Requested => "requested",
            };
            let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
            (ids.first().cloned().unwrap_or_default(), data.with("artifactIds", ids).text("cause", cause))
        }
    }
}
