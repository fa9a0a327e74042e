//! Gets the data of a repository from a node, or from a clone on the worker's machine.

use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;
use std::time::{Duration, Instant};

use orc_api::{LfsObject, LogStream, ReadRepository};
use orc_client::TaskCtx;

use super::git;
use crate::files::about;

/// A repository's steps have one attempt, and a restart of the host must not make a commit red.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(300);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Node(&'a TaskCtx),
    /// The repository with this path on the host of the task's repository.
    Submodule(&'a TaskCtx, &'a str),
    Clone(&'a Path),
}

impl Source<'_> {
    /// Returns the answer as a file without a name on the disk of `folder`.
    pub(super) async fn upload_pack(self, text: String, folder: &Path) -> io::Result<File> {
        let mut file = tempfile::tempfile_in(folder)?;
        match self {
            Source::Node(ctx) | Source::Submodule(ctx, _) => {
                let mut request = self.request();
                request.upload_pack = text;
                download(ctx, request, &file).await?;
            }
            Source::Clone(path) => {
                let mut command = git::command(path, &["upload-pack", "--stateless-rpc", "."]);
                command.env("GIT_PROTOCOL", "version=2").stdout(file.try_clone()?);
                git::feed(command, text.as_bytes()).await?;
            }
        }
        file.rewind().map(|()| file)
    }

    /// Writes the content of a large file to `file`.
    pub(super) async fn lfs(self, object: &LfsObject, file: File) -> io::Result<()> {
        match self {
            Source::Node(ctx) | Source::Submodule(ctx, _) => {
                let mut request = self.request();
                request.lfs = Some(object.clone());
                download(ctx, request, &file).await
            }
            Source::Clone(path) => {
                let store = git::run(path, &["rev-parse", "--git-common-dir"]).await?;
                let path =
                    path.join(String::from_utf8_lossy(&store).trim()).join(object.path().unwrap_or_default());
                let mut content = File::open(&path).map_err(about(&path))?;
                tokio::task::spawn_blocking(move || io::copy(&mut content, &mut &file).map(drop)).await?
            }
        }
    }

    fn request(self) -> ReadRepository {
        let mut request = ReadRepository::default();
        if let Source::Submodule(_, path) = self {
            request.submodule = Some(path.to_owned());
        }
        request
    }
}

/// Whether the nodes confirm that the task's commit outlasts its removal from the host. Older nodes refuse the request.
pub(super) async fn is_commit_kept(ctx: &TaskCtx, folder: &Path) -> io::Result<bool> {
    let (mut request, mut answer) = (ReadRepository::default(), tempfile::tempfile_in(folder)?);
    request.keep = true;
    download(ctx, request, &answer).await?;
    answer.rewind()?;
    Ok(serde_json::from_reader(answer)?)
}

async fn download(ctx: &TaskCtx, mut request: ReadRepository, file: &File) -> io::Result<()> {
    let store = ctx.client().ok_or_else(|| io::Error::other("the attempt has no cluster"))?.artifacts();
    let (mut file, began) = (tokio::fs::File::from_std(file.try_clone()?), Instant::now());
    request.token = ctx.token();
    while let Err(error) = Box::pin(store.read_repository(ctx.task_id(), &request, &mut file)).await {
        if !error.is_retryable() || began.elapsed() > OUTAGE_MAX {
            return Err(io::Error::other(error));
        }
        ctx.log_to(&LogStream::System, format!("Waiting for the repository: {error}"));
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}
