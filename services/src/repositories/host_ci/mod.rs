//! Reads the host's own CI, which `orc` treats as the project's tests. See decisions 116 and 119.

pub(super) mod cause;
pub(super) mod checks;
pub(super) mod formalities;
pub(super) mod namesakes;
mod skips;
pub(super) mod verdicts;

use futures::future::try_join_all;
use orc_internal::git_host::{GitHosts, HostError, HostKind, Remote, WorkflowRun};
use orc_workflow::definition::repository::{HOST_FOLDERS, HostFile, is_host_workflow_path};

use super::intake::files::off_thread;

const REQUESTS_MAX: usize = 4;

#[derive(Clone, Copy)]
pub(super) struct HostCi<'a> {
    pub(super) hosts: &'a dyn GitHosts,
    pub(super) remote: &'a Remote,
}

#[derive(Clone)]
pub(super) struct Workflow {
    pub(super) path: String,
    pub(super) file: HostFile,
}

impl HostCi<'_> {
    /// The active workflows as the commit `sha` has them. Empty if the token cannot list them.
    pub(super) async fn workflows(
        self,
        sha: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<Workflow>, HostError> {
        let mut paths = self.hosts.active_workflows(self.remote).await?;
        // GitHub also lists workflows without a file, below `dynamic/`.
        paths.retain(|path| path.starts_with('.') && is_wanted(path));
        self.read(sha, &paths).await
    }

    /// All workflows of a commit. Their folder needs no permission for Actions.
    pub(super) async fn files(self, tip: &str) -> Result<Vec<Workflow>, HostError> {
        let folders = match self.remote.kind {
            HostKind::Gitea => &HOST_FOLDERS[..],
            HostKind::GitHub => &HOST_FOLDERS[2..],
            HostKind::GitLab | HostKind::Git => &[],
        };
        let mut paths = Vec::new();
        for folder in folders {
            paths.extend(self.hosts.files(self.remote, tip, folder).await?);
        }
        if self.remote.kind == HostKind::Gitea {
            // This list also has the files of subfolders.
            paths.extend(self.hosts.active_workflows(self.remote).await?);
            paths.sort();
            paths.dedup();
        }
        paths.retain(|path| is_host_workflow_path(path));
        self.read(tip, &paths).await
    }

    async fn read(self, sha: &str, paths: &[String]) -> Result<Vec<Workflow>, HostError> {
        let mut all = Vec::new();
        for paths in paths.chunks(REQUESTS_MAX) {
            let requests: Vec<_> = paths.iter().map(|path| self.hosts.file(self.remote, sha, path)).collect();
            for (path, bytes) in paths.iter().zip(try_join_all(requests).await?) {
                let Some(bytes) = bytes else { continue };
                all.push(Workflow {
                    path: path.clone(),
                    file: off_thread(move || HostFile::read(&bytes)).await?,
                });
            }
        }
        Ok(all)
    }
}

/// The name that a workflow has in its runs.
pub(super) fn file_name(path: &str) -> &str {
    WorkflowRun::file_at(path)
}
