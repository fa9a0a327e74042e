//! The tools. Each one is the type of its arguments, whose doc comments become the input schema that the agent
//! reads.

mod approvals;
mod arguments;
mod changes;
mod logs;
mod runs;
mod summary;
mod workflows;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_client::Client;
use rmcp::RoleServer;
use rmcp::model::{self, JsonObject, ToolAnnotations};
use rmcp::service::RequestContext;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::Permission;
use super::outcome::Outcome;

pub(super) fn all() -> Vec<Entry> {
    vec![
        Entry::of::<workflows::ListWorkflows>(),
        Entry::of::<workflows::GetWorkflow>(),
        Entry::of::<workflows::ValidateWorkflow>(),
        Entry::of::<runs::ListRuns>(),
        Entry::of::<runs::GetRun>(),
        Entry::of::<runs::GetStep>(),
        Entry::of::<runs::ExplainRun>(),
        Entry::of::<runs::WaitForRun>(),
        Entry::of::<logs::ReadLogs>(),
        Entry::of::<approvals::ListApprovals>(),
        Entry::of::<changes::StartRun>(),
        Entry::of::<changes::CancelRun>(),
        Entry::of::<changes::RetryRun>(),
        Entry::of::<approvals::Approve>(),
        Entry::of::<approvals::Reject>(),
    ]
}

trait Tool: DeserializeOwned + JsonSchema + Send + 'static {
    const NAME: &str;
    const TITLE: &str;
    const DESCRIPTION: &str;
    /// `None` for a tool that only reads. There is no default, so that a new tool cannot forget it.
    const PERMISSION: Option<Permission>;

    fn call(self, call: Call<'_>) -> impl Future<Output = Outcome> + Send;
}

/// The surroundings of one call of a tool.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) client: &'a Client,
    /// The name for decisions. The user chooses it, never the agent.
    pub(super) by: Option<&'a str>,
    pub(super) context: &'a RequestContext<RoleServer>,
}

pub(super) struct Entry {
    pub(super) listing: model::Tool,
    pub(super) permission: Option<Permission>,
    pub(super) call: fn(JsonObject, Call<'_>) -> BoxFuture<'_, Outcome>,
}

impl Entry {
    fn of<T: Tool>() -> Self {
        // Every change starts, stops or releases steps, and a step can do anything.
        let changes = T::PERMISSION.is_some();
        let annotations = ToolAnnotations::new()
            .read_only(!changes)
            .destructive(changes)
            .idempotent(true)
            .open_world(changes);
        let listing = model::Tool::new(T::NAME, T::DESCRIPTION, JsonObject::new())
            .with_input_schema::<T>()
            .with_title(T::TITLE)
            .with_annotations(annotations);
        Self {
            listing,
            permission: T::PERMISSION,
            call: |arguments, call| {
                async move { serde_json::from_value::<T>(arguments.into())?.call(call).await }.boxed()
            },
        }
    }
}
