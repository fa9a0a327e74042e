//! Parses arbitrary bytes as the log of a failed job.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_executors::fuzzing::job_log(bytes));
