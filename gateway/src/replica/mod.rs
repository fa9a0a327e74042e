//! The replicated state as handlers and the node use it: reads, questions to other nodes, stored workflows.

mod catalog;
mod census;
mod cluster;
mod rules;

pub use crate::replica::catalog::Catalog;
pub use crate::replica::catalog::CatalogError;
pub use crate::replica::catalog::Stored;
pub use crate::replica::census::Census;
pub use crate::replica::cluster::Cluster;
pub use crate::replica::rules::RaiseError;
pub use crate::replica::rules::answer as answer_about_rules;
pub use crate::replica::rules::raise;
