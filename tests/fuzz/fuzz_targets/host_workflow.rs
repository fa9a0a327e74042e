//! Parses arbitrary bytes as a workflow of GitHub Actions or Gitea Actions.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_node::fuzzing::host_workflow(bytes));
