//! Parses arbitrary bytes as a pod of Kubernetes.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_integrations::fuzzing::pod(bytes));
