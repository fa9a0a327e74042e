//! Entry points through which the fuzz targets reach the parsers.

use orc_domain::ClusterConfig;
pub use orc_services::repositories::fuzzing::{host_workflow, tracker_text};
use orc_workflow::definition::Compiler;

/// Compiles the text as a workflow file.
pub fn workflow(text: &str) {
    let _ = Compiler::new(&ClusterConfig::default()).text(text);
}

/// Parses the bytes as the body of a request that starts a run.
pub fn body(bytes: &[u8]) {
    let _ = orc_gateway::read_body::<orc_api::StartRun>(bytes);
}
