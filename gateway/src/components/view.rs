//! Components as the API shows them.

use orc_api::{self, ComponentView};
use orc_domain::{Component, ComponentStatus};

use crate::render::{labels, time};

/// Converts a component to its API form. `running` is the number of tasks currently running on the component.
pub fn view(component: &Component, running: u32) -> ComponentView {
    let session = component.session.as_ref();
    ComponentView {
        id: component.id.to_string(),
        name: component.name.to_string(),
        kind: component.kind.to_string(),
        version: component.version.to_string(),
        capabilities: component.capabilities.iter().map(ToString::to_string).collect(),
        labels: labels(&component.labels),
        slots: component.slots,
        running,
        status: status(component.status()),
        node: session.map(|session| session.node.to_string()),
        connected_at: session.map(|session| time(session.connected_at)),
    }
}

fn status(status: ComponentStatus) -> orc_api::ComponentStatus {
    match status {
        ComponentStatus::Disconnected => orc_api::ComponentStatus::Disconnected,
        ComponentStatus::Lost => orc_api::ComponentStatus::Lost,
        ComponentStatus::Connected => orc_api::ComponentStatus::Connected,
        ComponentStatus::Draining => orc_api::ComponentStatus::Draining,
    }
}
