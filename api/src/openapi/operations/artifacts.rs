//! The operations on artifacts, caches and workspaces.

use super::Area;
use crate::{
    openapi::{operation::*, parameters::Shared},
    paths::*,
    *,
};

const FILE: &str = "application/octet-stream";

pub fn artifacts() -> Area {
    let mut operations = vec![
        upload(
            post(TASK_ARTIFACTS, "uploadArtifact", "Upload an artifact"),
            "token=$FENCING_TOKEN&name=dist",
        )
        .about("The body is a tar archive. The limit of request bodies does not apply."),
        post(TASK_CHECKOUT, "readRepository", "Read the repository of a task")
            .about("The node asks the repository's host with its own token.")
            .example_ids(&["$CHECKOUT_TASK"])
            .body::<ReadRepository>(r#"{"token": $FENCING_TOKEN, "uploadPack": "0013command=ls-refs0000"}"#)
            .fails(&[409])
            .empty(200, "The answer of `git upload-pack`, or the content of the LFS file.")
            .or(FILE, binary),
        post(TASK_REPOSITORY, "actOnRepository", "Carry out the repository action of a task")
            .about("For the actions `repo.*`. The call can be repeated, and its body may have 25 MiB.")
            .example_ids(&["$CHECKOUT_TASK"])
            .body::<crate::repo_actions::RepoAction>(r#"{"token": $FENCING_TOKEN}"#)
            .fails(&[409])
            .ok::<crate::repo_actions::RepoActionResult>("The output or the error of the action."),
        get(RUN_ARTIFACTS, "listArtifacts", "List the artifacts of a run")
            .query::<ArtifactsQuery>()
            .reads()
            .ok::<Page<Artifact>>("One page of artifacts, oldest first."),
        get(ARTIFACT, "getArtifact", "Describe a file").reads().ok::<Artifact>("The artifact or cache."),
        get(ARTIFACT_CONTENT, "downloadArtifact", "Download a file")
            .query::<DownloadQuery>()
            .reads()
            .takes(Shared::Range)
            .option("--output download.tar")
            .empty(200, "The whole file. The `ETag` is its SHA-256 hash.")
            .or(FILE, binary)
            .empty(206, "The requested range.")
            .or(FILE, binary)
            .fails(&[410, 416]),
        upload(post(TASK_CACHES, "uploadCache", "Upload a cache"), "token=$FENCING_TOKEN&name=cargo-9f2"),
        post(TASK_CACHE_FIND, "findCache", "Find a cache")
            .reads()
            .example_ids(&["$RUNNING_TASK"])
            .body::<FindCache>(r#"{"key": "cargo-41c", "restoreKeys": ["cargo-"]}"#)
            .ok::<Option<Artifact>>("The best cache of the task's workflow, or `null`.")
            .fails(&[409]),
        get(CACHES, "listCaches", "List caches")
            .query::<ArtifactsQuery>()
            .reads()
            .ok::<Page<Artifact>>("One page of caches, oldest first."),
        delete(CACHE, "deleteCache", "Delete a cache").writes().empty(204, "The cache is deleted."),
        get(WORKSPACES, "listWorkspaces", "List workspaces")
            .about("A worker must give `disk`.")
            .query::<WorkspacesQuery>()
            .ok::<WorkspacePage>("One page of workspaces."),
    ];
    operations.extend(checkpoints());
    Area {
        name: "artifacts",
        title: "Artifacts, caches and workspaces",
        description: "Steps pass files on as [artifacts and caches](/docs/guides/artifacts), or share a \
                      [workspace](/docs/guides/workspaces). In the examples, `$RUNNING_TASK` and `$FENCING_TOKEN` \
                      identify the attempt of a step. `$RUN`, `$ARTIFACT` and `$CACHE` are ids.",
        operations,
    }
}

fn checkpoints() -> [Operation; 2] {
    [
        upload(
            post(TASK_CHECKPOINTS, "uploadCheckpoint", "Upload a part of a checkpoint"),
            "token=$FENCING_TOKEN&name=dev",
        )
        .about(
            "`name` is a session, or `/conversation` for the step's own. The parts of the task's folder are \
             `/base`, `/changes`, `/final` and `/unsaved`. The node encrypts the body.",
        ),
        post(TASK_CHECKPOINT_FIND, "findCheckpoint", "Find the checkpoint of a task")
            .example_ids(&["$RUNNING_TASK"])
            .body::<FindCheckpoint>(r#"{"token": $FENCING_TOKEN, "session": "dev"}"#)
            .ok::<Checkpoint>("The files that the task continues from.")
            .fails(&[409]),
    ]
}

fn upload(operation: Operation, query: &'static str) -> Operation {
    let operation = operation.query::<UploadQuery>().body_as(FILE, binary).fails(&[409, 507]);
    let operation = operation.example_ids(&["$RUNNING_TASK"]).example_query(query);
    operation.option("--data-binary @files.tar").answers::<Artifact>(201, "The stored file.")
}
