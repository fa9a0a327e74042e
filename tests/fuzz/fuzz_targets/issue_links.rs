//! Parses the links in arbitrary text as pictures, and as the markers of Linear.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| orc_integrations::fuzzing::issue_links(text));
