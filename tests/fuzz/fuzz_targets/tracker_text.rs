//! Parses arbitrary text as an issue, a comment and a planner's answer.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| orc_node::fuzzing::tracker_text(text));
