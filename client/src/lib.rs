//! The Rust client library of `orc`. It provides a [`Client`] for the HTTP API of a cluster and a runtime for
//! workers ([`worker`]). [`wire`] contains the API types, which are shared with the server.
//! Addresses with `https://` need the feature `tls`.

#![warn(missing_docs)]

mod access;
mod approvals;
mod artifacts;
mod backoff;
mod batches;
mod budgets;
mod channel;
mod client;
mod cluster;
mod components;
pub mod contexts;
mod credential;
mod dev_cluster;
mod download;
mod environments;
mod error;
mod events;
mod feed;
pub mod functions;
mod http;
mod issuer;
mod journal;
mod json;
mod leader;
mod logs;
mod names;
mod parked_waits;
mod ping;
mod progress;
mod repos;
#[doc(hidden)]
pub mod retry_after;
mod runs;
mod schedules;
mod secrets;
mod sign_in;
mod snapshots;
mod socket;
#[doc(hidden)]
pub mod sse;
mod state;
mod tasks;
#[cfg(feature = "tls")]
pub mod tls;
mod untrusted;
mod wait;
pub mod worker;
mod workflows;
mod workspaces;
#[doc(hidden)]
pub mod writes;

/// The types of the HTTP API.
pub use orc_api as wire;

pub use access::Access;
pub use approvals::Approvals;
pub use artifacts::{ArtifactDownload, Artifacts, Upload};
pub use batches::Batches;
pub use budgets::Budgets;
pub use client::{Client, ClientBuilder};
pub use cluster::Cluster;
pub use components::{Components, Send as SendMessage};
pub use dev_cluster::DevCluster;
pub use download::Download;
pub use error::{Error, TransportError};
pub use events::{EventStream, Events};
pub use functions::{Flow, Function};
pub use issuer::Issuer;
pub use logs::LogFollower;
pub use repos::Repos;
pub use runs::{RunHandle, RunResult, RunWait, Runs, Start, Workflow};
pub use schedules::Schedules;
pub use secrets::Secrets;
pub use snapshots::Snapshots;
pub use state::{Change, Changes, Set, State};
pub use tasks::{Schedule, TaskHandle, TaskResult, TaskWait, Tasks};
pub use wire::{ErrorBody, Priority, Problem, RunStatus, StepStatus, TaskStatus};
pub use worker::{RunningWorker, TaskCtx, TaskError, TaskHandler, Worker, WorkerError};
pub use workflows::Workflows;
pub use workspaces::Workspaces;

// Compiles the Rust examples in the guides.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/workers.md")]
#[doc = include_str!("../../docs/guides/messages.md")]
struct Guides;
