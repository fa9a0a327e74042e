//! Parses arbitrary bytes as a git index in a sealed job.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_executors::fuzzing::git_index(bytes));
