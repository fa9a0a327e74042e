//! Reads and compiles the workflow files of a commit.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::try_join_all;
use orc_domain::{GitOrigin, Text};
use orc_internal::git_host::{GitHosts, HostError, Remote};
use orc_workflow::definition::{
    Compiled, Compiler, DefinitionErrors,
    repository::{
        FOLDER, Files, Git, checkout_has, is_workflow_path, missing_files, sources, without_pieces,
    },
};

use super::turn::Turn;
use crate::{
    replica::Cluster,
    repositories::{RepositoryError, reference},
};

/// The limits for one commit, including the files that `uses` names.
const FILES_MAX: usize = 200;
const BYTES_MAX: usize = 8 << 20;
/// Templates and inherited settings can make a compiled file hundreds of times larger than its text.
const COMPILED_BYTES_MAX: usize = 64 << 20;
const REQUESTS_MAX: usize = 4;

#[derive(Clone)]
pub(in crate::repositories) struct WorkflowFile {
    pub(in crate::repositories) path: Text,
    /// Its own path, and those of the files that it uses.
    pub(super) sources: Vec<String>,
    pub(in crate::repositories) compiled: Result<Compiled, DefinitionErrors>,
}

impl WorkflowFile {
    pub(super) fn reads_changes(&self) -> bool {
        self.compiled
            .as_ref()
            .is_ok_and(|compiled| compiled.definition.source.as_str().contains("git.changed"))
    }

    /// The environments that the steps name. Some of these texts may have expressions.
    pub(super) fn environments(&self) -> impl Iterator<Item = &Text> {
        let steps = self.compiled.iter().flat_map(|compiled| compiled.definition.all_steps());
        let deployments = steps.filter_map(|step| step.as_block().filter(|block| block.is_deployment));
        deployments.filter_map(|block| block.concurrency.as_ref()?.group.as_ref())
    }

    /// Whether a newer run can make a run skip a block, and so the steps after it.
    pub(super) fn may_be_superseded(&self) -> bool {
        let mut steps = self.compiled.iter().flat_map(|compiled| compiled.definition.all_steps());
        steps.any(|step| step.as_block().is_some_and(|block| block.concurrency.is_some()))
    }

    pub(super) fn has_submodules(&self) -> bool {
        self.compiled.as_ref().is_ok_and(|compiled| checkout_has(&compiled.definition, "submodules"))
    }

    pub(super) fn merges(&self) -> bool {
        self.compiled.as_ref().is_ok_and(|compiled| checkout_has(&compiled.definition, "merge"))
    }

    /// Whether the pushes of a branch start the file.
    pub(super) fn runs_on(&self, branch: &str) -> bool {
        self.has_trigger(&Git { branch: Some(branch.to_owned()), ..Git::default() })
    }

    /// Whether the file is valid, and has a trigger for this push or pull request. Ignores `paths`.
    pub(in crate::repositories) fn has_trigger(&self, change: &Git) -> bool {
        self.compiled.as_ref().is_ok_and(|compiled| compiled.triggers.of_change(change).is_some())
    }
}

impl Turn<'_> {
    pub(super) async fn workflow_files(&mut self, sha: &Text) -> Result<Arc<[WorkflowFile]>, HostError> {
        if let Some((_, files)) = self.files.iter().find(|(read, _)| read == sha) {
            return Ok(files.clone());
        }
        let compiled = Source { cluster: &self.service.cluster, hosts: self.hosts, remote: &self.remote }
            .read(sha)
            .await?;
        self.files.truncate(1);
        self.files.insert(0, (sha.clone(), compiled.clone()));
        Ok(compiled)
    }

    /// The files of a pull request's target branch. `None` if they are unknown.
    pub(super) async fn target_files(
        &mut self,
        git: &GitOrigin,
    ) -> Result<Option<Arc<[WorkflowFile]>>, RepositoryError> {
        let Some(base) = &git.base else { return Ok(None) };
        let Some(sha) = self.current_sha(&reference::of_branch(base)).await? else { return Ok(None) };
        match self.workflow_files(&sha).await {
            Err(HostError::Invalid(_) | HostError::Permission(_)) => Ok(None),
            files => Ok(Some(files?)),
        }
    }
}

/// The host from which the files of a repository are read.
pub(in crate::repositories) struct Source<'a> {
    pub(in crate::repositories) cluster: &'a Cluster,
    pub(in crate::repositories) hosts: &'a dyn GitHosts,
    pub(in crate::repositories) remote: &'a Remote,
}

impl Source<'_> {
    pub(in crate::repositories) async fn read(&self, sha: &str) -> Result<Arc<[WorkflowFile]>, HostError> {
        let mut paths = self.hosts.files(self.remote, sha, FOLDER).await?;
        paths.retain(|path| is_workflow_path(path));
        let (mut files, mut missing) = (Files::new(), paths.clone());
        while !missing.is_empty() {
            self.fetch(sha, &missing, &mut files).await?;
            let paths = paths.clone();
            (missing, files) = off_thread(move || {
                let missing: BTreeSet<String> =
                    paths.iter().flat_map(|path| missing_files(path, &files)).collect();
                (Vec::from_iter(missing), files)
            })
            .await?;
        }
        let (config, rules) = (self.cluster.config(), self.cluster.reader().rules());
        off_thread(move || compile(&Compiler::new(&config).under(rules), &paths, &files)).await?
    }

    async fn fetch(&self, sha: &str, paths: &[String], files: &mut Files) -> Result<(), HostError> {
        let count = files.len() + paths.len();
        for paths in paths.chunks(REQUESTS_MAX) {
            let requests: Vec<_> = paths.iter().map(|path| self.hosts.file(self.remote, sha, path)).collect();
            let contents = try_join_all(requests).await?;
            files.extend(paths.iter().cloned().zip(contents));
            if count > FILES_MAX || files.values().flatten().map(Vec::len).sum::<usize>() > BYTES_MAX {
                return Err(HostError::Invalid(format!(
                    "the workflows of this commit exceed {FILES_MAX} files or {BYTES_MAX} bytes: remove some from {FOLDER}/"
                )));
            }
        }
        Ok(())
    }
}

fn compile(
    compiler: &Compiler<'_>,
    paths: &[String],
    files: &Files,
) -> Result<Arc<[WorkflowFile]>, HostError> {
    let mut bytes = 0;
    let compile = |path: String| {
        let compiled = compiler.repository_file(&path, files);
        bytes += compiled.as_ref().map_or(0, |compiled| compiled.definition.memory_bytes());
        if bytes > COMPILED_BYTES_MAX {
            return Err(HostError::Invalid(format!(
                "the workflows of this commit exceed {} MiB once they are expanded: use fewer steps or a smaller `env`",
                COMPILED_BYTES_MAX >> 20
            )));
        }
        Ok(WorkflowFile { compiled, sources: sources(&path, files), path: path.into() })
    };
    without_pieces(paths, files).into_iter().map(compile).collect()
}

pub(in crate::repositories) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, HostError> {
    let aborted = |_| {
        HostError::Invalid("the compiler stopped on this commit's files: see the leader's log".to_owned())
    };
    orc_runtime::blocking(work).await.map_err(aborted)
}
