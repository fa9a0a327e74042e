//! Parses arbitrary bytes as a delivery of Gitea, GitHub and GitLab.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_integrations::fuzzing::delivery(bytes));
