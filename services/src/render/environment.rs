//! Converts environments and their deployments to the bodies of the API.

use orc_api::{DeploymentView, EnvironmentView};
use orc_domain::{Deployment, Environment, Protection, Repository};

use super::{texts, time};

pub fn view(repository: &Repository, row: &Environment) -> EnvironmentView {
    let Protection { branches, tags, approvers } = &row.protection;
    let mut view = EnvironmentView::default();
    view.name = row.name.to_string();
    [view.branches, view.tags, view.approvers] = [branches, tags, approvers].map(|list| texts(list));
    view.workers = row.workers.as_deref().map(str::to_owned);
    view.after = row.after.iter().map(ToString::to_string).collect();
    view.audience = row.audience.as_deref().map(str::to_owned);
    view.subject = row.audience.as_ref().and_then(|_| repository.subject_of(&row.name));
    view.held = row.is_held;
    view.deployed = row.deployed.as_ref().map(deployment);
    view.latest = row.latest.as_ref().map(deployment);
    view
}

fn deployment(deployment: &Deployment) -> DeploymentView {
    let mut view = DeploymentView::default();
    view.sha = deployment.sha.to_string();
    view.reference = deployment.reference.to_string();
    view.run_id = deployment.run.to_string();
    view.status = deployment.status.name().into();
    view.at = time(deployment.at);
    view
}
