//! Chooses the files that test the pull request of an agent. No person has read its commit, so the files come from
//! the target branch, and their scripts get a sandbox. See decision 100.

use std::sync::Arc;

use orc_api::abilities::{CONTAINER, CONTAINER_SANDBOX};
use orc_domain::GitOrigin;
use orc_internal::git_host::HostError;
use orc_workflow::definition::{Compiled, Compiler};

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
    pub(super) fn has_open_network(&self) -> bool {
        self.compiled.as_ref().is_ok_and(has_open_network)
    }

    /// A file with an open network stays as it is, because its containers may need that network. So does a file that
    /// no sandbox fits. The rules refuse its scripts, as for a fork.
    fn in_sandbox(&self, compiler: &Compiler<'_>) -> WorkflowFile {
        let written = self.compiled.as_ref().ok().filter(|written| !has_open_network(written));
        let sandboxed =
            written.and_then(|written| compiler.sandboxed(written.definition.source.as_str()).ok());
        let compiled = sandboxed.map_or_else(|| self.compiled.clone(), Ok);
        WorkflowFile { path: self.path.clone(), sources: self.sources.clone(), compiled }
    }
}

fn has_open_network(compiled: &Compiled) -> bool {
    compiled.definition.all_steps().any(|step| {
        step.labels.contains_key(CONTAINER.label) && !step.labels.contains_key(CONTAINER_SANDBOX.label)
    })
}

#[cfg(test)]
mod tests {
    use orc_api::abilities::SANDBOX;
    use orc_domain::ClusterConfig;

    use super::*;

    #[test]
    fn a_script_gets_a_sandbox_and_a_container_keeps_its_network() {
        let config = ClusterConfig::default();
        let compiler = Compiler::new(&config);
        for (step, has_sandbox, is_open) in [
            ("run: x", true, false),
            ("run: x, sandbox: false", false, false),
            ("run: x, services: { db: { image: postgres, port: 5432 } }", false, false),
            ("run: x, image: a", false, true),
            ("run: x, image: a, sandbox: { hosts: [a] }", false, false),
        ] {
            let compiled = compiler.text(&format!("name: CI\ncheckout: true\nsteps: [{{ {step} }}]"));
            let written = WorkflowFile { path: ".orc/ci.yaml".into(), sources: Vec::new(), compiled };
            let file = written.in_sandbox(&compiler);
            let labels = &file.compiled.as_ref().unwrap().definition.steps[0].labels;
            assert_eq!(labels.contains_key(SANDBOX.label), has_sandbox, "{step}");
            assert_eq!(file.has_open_network(), is_open, "{step}");
        }
    }
}
