//! Parses arbitrary bytes as the body of an HTTP request.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_node::fuzzing::body(bytes));
