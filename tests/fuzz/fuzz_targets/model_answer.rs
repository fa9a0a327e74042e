//! Parses arbitrary bytes as the answer of a model's API, and as an agent's `stream-json`.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| orc_executors::fuzzing::model_answer(bytes));
