//! Decides which scripts and agents a worker may stop to make room for the jobs of other repositories.

use orc_api::setup::Setup;
use orc_domain::{RuleChange, Run, Trust};

use crate::{replica::Cluster, secrets::of_run::environment};

/// Marks the step of an untrusted branch. A deployment must not be stopped halfway.
pub fn limit_disk(cluster: &Cluster, run: &Run, setup: &mut Setup) {
    // Other scripts may work anywhere, and a first field would change the meaning of their `workdir`.
    let has_own_folder = setup.workspace.is_some() || setup.step.keys().any(|field| field != "mergeStreams");
    if has_own_folder
        && cluster.rules().has(RuleChange::RepositoriesHaveShares)
        && run.origin.repository_file().is_some_and(|git| git.trust == Trust::Branch)
        && cluster.access().repositories.len() > 1
        && environment(cluster, run).is_none()
    {
        setup.step.insert("yieldsDisk".to_owned(), true.into());
    }
}
