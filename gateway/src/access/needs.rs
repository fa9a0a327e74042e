//! Describes what a route requires of its caller, and which roles meet each requirement.

use orc_domain::AccessRole;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// No credential.
    Open,
    /// Any valid credential.
    Any,
    /// Any valid credential, in every access mode.
    Identified,
    Metrics,
    Read,
    Write,
    Approve,
    Work,
    Operate,
    /// The role `admin`, in every access mode.
    Admin,
}

impl Need {
    pub fn is_covered_by(self, role: AccessRole) -> bool {
        let needs: &[Need] = match role {
            AccessRole::Viewer => &[Need::Read],
            AccessRole::Developer => &[Need::Read, Need::Write],
            AccessRole::Operator => &[Need::Read, Need::Write, Need::Operate, Need::Metrics],
            AccessRole::Approver => &[Need::Read, Need::Approve],
            AccessRole::Worker => &[Need::Work],
            AccessRole::Metrics => &[Need::Metrics],
            AccessRole::Admin => return true,
        };
        !self.requires_role() || needs.contains(&self)
    }

    pub fn requires_role(self) -> bool {
        !matches!(self, Need::Open | Need::Any | Need::Identified)
    }
}

/// Says where a request names the workflows or keys that it touches. The limits of a token and the
/// permissions of a task are checked against these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The route concerns the whole cluster, so it is closed to limited tokens and tasks.
    Cluster,
    /// The run in the path.
    Run,
    /// The run in the path, which receives a signal.
    Signal,
    /// The run in the path. The body may change what is executed.
    Rerun,
    /// The run in the path, with event filters in the query.
    RunEvents,
    /// The run and the event filters in the query.
    EventList,
    /// The workflows in the query.
    RunList,
    /// The runs in the body.
    Awaited,
    /// The workflow in the body.
    Start,
    /// The workflow in the path.
    Workflow,
    /// The workflow of the schedule in the path.
    Schedule,
    /// The run of the approval in the path.
    Approval,
    /// The workflow in the query.
    ApprovalList,
    /// The run of the artifact in the path.
    Artifact,
    /// The key in the path.
    Key,
    /// The key prefix in the query.
    KeyList,
    /// The key pattern in the query.
    Watch,
    /// The keys that the body compares or writes.
    Transaction,
    /// The event type in the body.
    Event,
    /// The task in the path.
    Attempt,
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fmt::Write as _};

    use super::*;
    use crate::http::routes::ROUTES;

    fn limit(scope: Scope) -> &'static str {
        match scope {
            Scope::Cluster | Scope::Event | Scope::Attempt => "no",
            Scope::Key | Scope::KeyList | Scope::Watch | Scope::Transaction => "keys",
            _ => "workflows",
        }
    }

    #[test]
    fn the_manual_lists_the_need_of_every_route() {
        let mut rows = BTreeSet::new();
        for route in ROUTES {
            for endpoint in route.endpoints {
                let needs: Vec<String> = endpoint.needs.iter().map(|need| format!("{need:?}")).collect();
                let limit = if endpoint.needs[0].requires_role() { limit(endpoint.scope) } else { "yes" };
                let path = route.template.trim_start_matches("/api/v1");
                rows.insert((path, endpoint.method.as_str(), needs.join(" or ").to_lowercase(), limit));
            }
        }
        let mut table = String::from("| route | need | limited tokens |\n|---|---|---|\n");
        for (path, method, needs, limit) in rows {
            writeln!(table, "| `{method} {path}` | {needs} | {limit} |").expect("a string grows");
        }
        let page = include_str!("../../../docs/reference/access.md");
        assert!(page.ends_with(&table), "docs/reference/access.md must end with this table:\n{table}");
    }
}
