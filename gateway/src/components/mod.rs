//! `/components`: register, read, drain and deregister components.

pub mod attempts;
pub mod checkout;
mod claimed_job;
pub mod claims;
pub mod durable;
mod following;
mod frames;
mod load;
pub mod message_view;
pub mod messages;
pub mod orders;
pub(crate) mod path_name;
pub mod poll;
mod service_groups;
pub mod session;
pub mod session_results;
pub mod view;

use std::sync::Arc;

use orc_api::{ComponentView, ComponentsQuery, DrainComponent, Page, RegisterComponent as Body};
use orc_domain::{ActionName, Command, Component, ComponentId, Labels, RegisterComponent, Text};
use orc_internal::json_text::{RESERVED_KEY, reserved_key_message};

use crate::{
    Gateway,
    http::{
        access::Accepted,
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The maximum number of actions that one component may offer.
const CAPABILITIES_MAX: usize = 1_000;
/// The maximum number of slots that one component may have.
const SLOTS_MAX: u32 = 100_000;

/// `PUT /components/{id}`
pub async fn register(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    let body: Body = call.json_or_default()?;
    let info = registration(id.clone(), body)?;
    gateway.check_registration(&call.caller, &info)?;
    let accepted = gateway.command(&call, Command::RegisterComponent(Box::new(info))).await?;
    gateway.component_after(&id, accepted).await
}

/// Validates a registration and fills in the defaults.
pub fn registration(id: ComponentId, body: Body) -> Result<RegisterComponent, Refusal> {
    let text = |field: &str, text: Option<String>, otherwise: &str| match text {
        None => Ok(Text::from(otherwise)),
        Some(text) if text.len() <= 256 => Ok(Text::from(text)),
        Some(_) => Err(Refusal::invalid(format!("/{field}"), format!("`{field}` has at most 256 bytes"))),
    };
    if body.capabilities.len() > CAPABILITIES_MAX {
        return Err(Refusal::invalid(
            "/capabilities",
            format!("a component offers at most {CAPABILITIES_MAX} actions"),
        ));
    }
    let mut capabilities: Vec<ActionName> = Vec::new();
    for (place, action) in body.capabilities.iter().enumerate() {
        if action.is_empty() || action.len() > 256 {
            return Err(Refusal::invalid(format!("/capabilities/{place}"), "an action has 1 to 256 bytes"));
        }
        if !capabilities.iter().any(|known| **known == **action) {
            capabilities.push(Text::from(action.as_str()));
        }
    }
    let slots = body.slots.unwrap_or(u32::from(!capabilities.is_empty()));
    if slots > SLOTS_MAX {
        return Err(Refusal::invalid("/slots", format!("a component has at most {SLOTS_MAX} slots")));
    }
    // The `hello` of a session has not passed the checks of a request body.
    if body.labels.contains_key(RESERVED_KEY) {
        return Err(Refusal::invalid("/labels", reserved_key_message()));
    }
    let labels: Labels = body
        .labels
        .iter()
        .map(|(name, value)| (Text::from(name.as_str()), Text::from(value.as_str())))
        .collect();
    Ok(RegisterComponent {
        name: text("name", body.name, id.as_str())?,
        kind: text("type", body.kind, if slots > 0 { "worker" } else { "component" })?,
        version: text("version", body.version, "")?,
        id,
        capabilities,
        labels,
        slots,
        ttl: body.ttl.map(Into::into),
    })
}

/// `GET /components/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    gateway.await_consistency(&call).await?;
    let row = gateway.cluster.component(&id).ok_or_else(|| unknown(&id))?;
    Ok(Reply::json(&gateway.component_reports(&[row]).await?[0]))
}

/// `GET /components`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ComponentsQuery = call.query()?;
    let statuses = paging::words(query.status.as_deref());
    gateway.await_consistency(&call).await?;
    let offers = |row: &Component, action: &str| row.capabilities.iter().any(|offered| **offered == *action);
    let fits = |row: &&Arc<Component>| {
        query.capability.as_deref().is_none_or(|action| offers(row, action))
            && query.kind.as_deref().is_none_or(|kind| *row.kind == *kind)
            && (statuses.is_empty() || statuses.iter().any(|status| status == row.status().name()))
    };
    let rows: Vec<Arc<Component>> = gateway.cluster.components().iter().filter(fits).cloned().collect();
    let (items, total) = (gateway.component_reports(&rows).await?, u64::try_from(rows.len()).ok());
    Ok(Reply::json(&Page { items, next_cursor: None, total, total_is_exact: None }))
}

/// `POST /components/{id}/drain`
pub async fn drain(gateway: Arc<Gateway>, call: Call) -> Answered {
    let component = call.component_id()?;
    let body: DrainComponent = call.json_or_default()?;
    gateway.check_removal(&call.caller, &component).await?;
    let command =
        Command::DrainComponent { component: component.clone(), within: body.deadline.map(Into::into) };
    let accepted = gateway.command(&call, command).await?;
    gateway.component_after(&component, accepted).await
}

/// `DELETE /components/{id}`
pub async fn deregister(gateway: Arc<Gateway>, call: Call) -> Answered {
    let component = call.component_id()?;
    gateway.check_removal(&call.caller, &component).await?;
    let accepted = gateway.command(&call, Command::DeregisterComponent { component }).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

fn unknown(id: &ComponentId) -> Refusal {
    orc_domain::Rejection::ComponentUnknown { component: id.clone() }.into()
}

impl Gateway {
    async fn component_after(&self, id: &ComponentId, accepted: Accepted) -> Answered {
        self.cluster.wait_applied(accepted.rev).await?;
        let row = self.cluster.component(id).ok_or_else(|| unknown(id))?;
        Ok(Reply::json(&self.show_component(&row).await?).rev(accepted.rev).replayed(accepted.replayed))
    }

    async fn show_component(&self, row: &Component) -> Result<ComponentView, Refusal> {
        let census = self.cluster.census().await?;
        Ok(crate::components::view::view(row, census.running_on(&row.id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_cannot_be_the_reserved_key() {
        for (name, is_accepted) in [("os", true), (RESERVED_KEY, false)] {
            let body = Body { labels: [(name.to_owned(), "1".to_owned())].into(), ..Body::default() };
            assert_eq!(registration("worker".parse().unwrap(), body).is_ok(), is_accepted, "{name}");
        }
    }
}
