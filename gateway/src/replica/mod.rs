//! Gives handlers and the node access to the replicated state, to stored workflows and to other nodes.

mod access;
mod catalog;
mod census;
mod cluster;
mod rules;
mod scheduling;

pub use crate::replica::catalog::Catalog;
pub use crate::replica::catalog::CatalogError;
pub use crate::replica::catalog::Stored;
pub use crate::replica::census::Census;
pub use crate::replica::cluster::Cluster;
pub use crate::replica::rules::RaiseError;
pub use crate::replica::rules::answer as answer_about_rules;
pub use crate::replica::rules::raise;
