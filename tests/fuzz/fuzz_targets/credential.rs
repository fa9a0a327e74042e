//! Parses arbitrary bytes as the headers that carry a credential.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_gateway::access::fuzzing::credential(bytes));
