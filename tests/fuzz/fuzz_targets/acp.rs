//! Parses arbitrary bytes as the messages of an ACP agent.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_executors::fuzzing::acp(bytes));
