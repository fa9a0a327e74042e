//! The public form of the events of connected repositories.

use orc_domain::RepositoryEvent;

use super::view::EventContent;
use crate::render::{data::Data, texts};

pub(super) fn kind(event: &RepositoryEvent) -> &'static str {
    match event {
        RepositoryEvent::Put { .. } => "repository.set",
        RepositoryEvent::Removed { .. } => "repository.removed",
        RepositoryEvent::EnvironmentSet { .. } => "environment.set",
        RepositoryEvent::EnvironmentWorkersSet { .. } => "environment.workers",
        RepositoryEvent::EnvironmentAudienceSet { .. } => "environment.audience",
        RepositoryEvent::EnvironmentWorkflowsSet { .. } => "environment.after",
        RepositoryEvent::EnvironmentRemoved { .. } => "environment.removed",
        RepositoryEvent::EnvironmentHeld { .. } => "environment.held",
        RepositoryEvent::EnvironmentReleased { .. } => "environment.released",
    }
}

pub(super) fn describe(event: &RepositoryEvent) -> EventContent {
    let (name, data) = match event {
        RepositoryEvent::Put { name, .. } | RepositoryEvent::Removed { name } => (name, Data::default()),
        RepositoryEvent::EnvironmentSet { name, environment, protection } => {
            let data = Data::default()
                .text("environment", environment)
                .with("branches", texts(&protection.branches))
                .with("tags", texts(&protection.tags))
                .with("approvers", texts(&protection.approvers));
            (name, data)
        }
        RepositoryEvent::EnvironmentWorkflowsSet { name, environment, after } => {
            (name, Data::default().text("environment", environment).with("after", texts(after)))
        }
        RepositoryEvent::EnvironmentAudienceSet { name, environment, audience } => {
            (name, Data::default().text("environment", environment).maybe("audience", audience.as_deref()))
        }
        RepositoryEvent::EnvironmentWorkersSet { name, environment, workers } => (
            name,
            Data::default()
                .text("environment", environment)
                .text("workers", workers.as_deref().unwrap_or_default()),
        ),
        RepositoryEvent::EnvironmentRemoved { name, environment }
        | RepositoryEvent::EnvironmentHeld { name, environment }
        | RepositoryEvent::EnvironmentReleased { name, environment } => {
            (name, Data::default().text("environment", environment))
        }
    };
    EventContent(name.to_string(), data.text("repo", name))
}
