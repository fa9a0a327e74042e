//! The types of the HTTP API: paths, headers, bodies, and the messages of component sessions and call
//! channels. The server and the client share these types, so they always agree. Unknown fields in a request
//! are rejected in order to catch typos. An answer may contain fields that the client does not know.

#![warn(missing_docs)]

macro_rules! open_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$variant_meta:meta])* $variant:ident => $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_meta])* $variant,)+
            /// A value that this version of the library does not know.
            Unknown(String),
        }

        impl $name {
            /// The value as it is written in JSON.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Unknown(text) => text,
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    $($text => Self::$variant,)+
                    other => Self::Unknown(other.to_owned()),
                }
            }
        }

        #[cfg(test)]
        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                let values = [$(($text, &[$(stringify!($variant_meta)),*][..])),+];
                crate::openapi::open_enum(&[$(stringify!($meta)),*], &values)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <std::borrow::Cow<'de, str> as serde::Deserialize>::deserialize(deserializer)?;
                Ok(Self::from(text.as_ref()))
            }
        }
    };
}

#[doc(hidden)]
pub mod abilities;
mod access;
mod activity;
mod agent_work;
mod approvals;
mod artifacts;
mod batches;
pub mod calls;
mod change;
mod checkout;
mod checkpoints;
mod cluster;
pub mod codes;
mod components;
pub mod container;
pub mod credential;
mod debounce;
mod deliveries;
mod endings;
mod environments;
mod events;
pub mod headers;
mod health;
mod issuer;
pub mod journal;
mod links;
mod logs;
mod messages;
#[cfg(test)]
mod openapi;
pub mod paths;
pub mod pools;
mod problem;
mod query;
pub mod questions;
mod queue;
mod related_runs;
pub mod repo_actions;
mod repo_checks;
mod repo_files;
mod repos;
#[doc(hidden)]
pub mod routes;
mod run_report;
mod runs;
mod scalars;
mod schedules;
mod scheduling;
mod secrets;
pub mod session;
pub mod setup;
mod sign_in;
mod snapshots;
mod spending;
mod state;
mod step_report;
mod tasks;
mod test_report;
pub mod trace;
#[doc(hidden)]
pub mod transcript;
mod waits;
mod workflows;
mod workspaces;

pub use access::*;
pub use activity::*;
pub use agent_work::*;
pub use approvals::*;
pub use artifacts::*;
pub use batches::*;
pub use change::*;
pub use checkout::*;
pub use checkpoints::*;
pub use cluster::*;
pub use components::*;
pub use debounce::*;
pub use deliveries::*;
pub use endings::*;
pub use environments::*;
pub use events::*;
pub use health::*;
pub use issuer::*;
pub use links::*;
pub use logs::*;
pub use messages::*;
pub use problem::*;
pub use query::*;
pub use queue::*;
pub use related_runs::*;
pub use repo_checks::*;
pub use repo_files::*;
pub use repos::*;
pub use run_report::*;
pub use runs::*;
pub use scalars::*;
pub use schedules::*;
pub use scheduling::*;
pub use secrets::*;
pub use sign_in::*;
pub use snapshots::*;
pub use spending::*;
pub use state::*;
pub use step_report::*;
pub use tasks::*;
pub use test_report::*;
pub use waits::*;
pub use workflows::*;
pub use workspaces::*;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// Raw JSON text that is passed on without being parsed.
pub type Raw = Box<RawValue>;

/// Serializes `value` into [`Raw`] JSON.
///
/// # Errors
/// Returns an error if `value` cannot be written as JSON, for example because a map has non-string keys or a
/// `Serialize` implementation fails.
pub fn raw<T: Serialize + ?Sized>(value: &T) -> Result<Raw, serde_json::Error> {
    serde_json::value::to_raw_value(value)
}

/// The JSON `null`.
#[must_use]
pub fn raw_null() -> Raw {
    RawValue::NULL.to_owned()
}

/// One page of a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, schemars(rename = "{T}Page"))]
pub struct Page<T> {
    /// The items of this page, in the order of the list.
    pub items: Vec<T>,
    /// The cursor of the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
    /// The total number of items across all pages. Absent if the items were not counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// Whether `total` is known. Absent if the endpoint never counts its items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_is_exact: Option<bool>,
}

/// The reason why a run, a step, a task or a message failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ErrorBody {
    /// A stable upper-case code that programs can match on, such as `DEPENDENCY_FAILED`.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
    /// Whether another attempt may succeed. Absent if this is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retryable: Option<bool>,
}

impl ErrorBody {
    /// Creates an error without a value for `retryable`.
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self { code: code.into(), message: message.into(), retryable: None }
    }
}

/// Describes what a blocked run, step or task is waiting for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WaitingFor {
    /// The kind of obstacle: `dependencies`, `limit`, `component`, `slot`, `timer`, `approval`, `signal`,
    /// `pause`, ...
    pub reason: String,
    /// A human-readable explanation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The ids or names of the obstacles, such as tasks, steps or approvers. For a concurrency limit, these
    /// are the active runs that count towards the limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<String>,
    /// The time at which a timer ends the wait. Absent if no timer is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}
