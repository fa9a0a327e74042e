//! Decodes arbitrary bytes as the body of one frame between nodes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use orc_raft::codec::parsers;

fuzz_target!(|bytes: &[u8]| parsers::message(bytes));
