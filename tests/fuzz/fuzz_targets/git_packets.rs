//! Parses arbitrary bytes as git's packets, with the readers of nodes and of workers.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    orc_integrations::fuzzing::git_packets(bytes);
    orc_executors::fuzzing::git_packets(bytes);
});
