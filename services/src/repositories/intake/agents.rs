//! Chooses the files that test the pull request of an agent. No person has read its commit, so the files come from
//! the target branch, and their scripts get a sandbox. See decision 100.

use std::sync::Arc;

use orc_api::abilities::{CONTAINER, CONTAINER_SANDBOX};
use orc_domain::GitOrigin;
use orc_internal::git_host::HostError;
use orc_workflow::definition::Compiler;

use super::{
    files::{WorkflowFile, off_thread},
    turn::Turn,
};
use crate::repositories::{RepositoryError, reference};

impl Turn<'_> {
    pub(super) async fn files_for_agent(
        &mut self,
        git: &GitOrigin,
    ) -> Result<Arc<[WorkflowFile]>, RepositoryError> {
        let base = git.base.as_deref().unwrap_or_default();
        let Some(sha) = self.current_sha(&reference::of_branch(base)).await? else {
            return Err(HostError::NotFound(format!("the target branch {base} does not exist")).into());
        };
        let files = self.workflow_files(&sha).await?;
        let (config, rules) = (self.service.cluster.config(), self.service.cluster.rules());
        let compile = move || {
            let compiler = Compiler::new(&config).under(rules);
            files.iter().map(|file| file.in_sandbox(&compiler)).collect::<Arc<[WorkflowFile]>>()
        };
        Ok(off_thread(compile).await?)
    }
}

impl WorkflowFile {
    /// Whether a container of the file has no sandbox. It could send the repository's code to any server.
    pub(in crate::repositories) fn has_open_network(&self) -> bool {
        self.compiled.as_ref().is_ok_and(|compiled| {
            compiled.definition.all_steps().any(|step| {
                step.labels.contains_key(CONTAINER.label)
                    && !step.labels.contains_key(CONTAINER_SANDBOX.label)
            })
        })
    }

    /// A file that no sandbox fits stays as it is. Its containers then need an approval, and the rules refuse its
    /// other scripts, as for a fork.
    pub(in crate::repositories) fn in_sandbox(&self, compiler: &Compiler<'_>) -> WorkflowFile {
        let written = self.compiled.as_ref().ok();
        let sandboxed =
            written.and_then(|written| compiler.sandboxed(written.definition.source.as_str()).ok());
        let compiled = sandboxed.map_or_else(|| self.compiled.clone(), Ok);
        WorkflowFile { path: self.path.clone(), sources: self.sources.clone(), compiled }
    }
}

#[cfg(test)]
mod tests {
    use orc_api::abilities::SANDBOX;
    use orc_domain::ClusterConfig;

    use super::*;

    #[test]
    fn scripts_and_containers_get_a_sandbox_unless_the_file_excludes_it() {
        let config = ClusterConfig::default();
        let compiler = Compiler::new(&config);
        for (step, has_sandbox, is_open) in [
            ("run: x", true, false),
            ("run: x, sandbox: false", false, false),
            ("run: x, services: { db: { image: postgres, port: 5432 } }", false, false),
            ("run: x, image: a", true, false),
            ("run: x, image: a, sandbox: false", false, true),
            ("run: x, image: a, services: { db: { image: postgres } }", false, true),
            ("run: x, image: a, sandbox: { hosts: [a] }", true, false),
        ] {
            let compiled = compiler.text(&format!("name: CI\ncheckout: true\nsteps: [{{ {step} }}]"));
            let written = WorkflowFile { path: ".orc/ci.yaml".into(), sources: Vec::new(), compiled };
            let file = written.in_sandbox(&compiler);
            let labels = &file.compiled.as_ref().unwrap().definition.steps[0].labels;
            let is_confined =
                labels.contains_key(SANDBOX.label) || labels.contains_key(CONTAINER_SANDBOX.label);
            assert_eq!(is_confined, has_sandbox, "{step}");
            assert_eq!(file.has_open_network(), is_open, "{step}");
        }
    }
}
