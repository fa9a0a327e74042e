//! Gives handlers and the node access to the replicated state, to stored workflows and to other nodes.

mod access;
mod archive;
mod catalog;
mod census;
mod cluster;
mod failed_tests;
mod journals;
pub mod replacement;
pub(crate) mod rules;
mod run_warnings;
mod scheduling;

pub use catalog::{Catalog, CatalogError, Stored};
pub use census::Census;
pub use cluster::Cluster;
pub use rules::{RaiseError, raise};
pub(crate) use run_warnings::{check_grant, missing_grants};
