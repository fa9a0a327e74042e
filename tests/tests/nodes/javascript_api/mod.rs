//! Uses real nodes to verify that `orc` covers the JavaScript orchestrator API. The page
//! `README.md` in this folder lists the test for each part of the API. The tests of a topic share a
//! three-node cluster, because starting a cluster takes longer than most tests. A test that changes settings
//! restores them afterwards.

#[macro_use]
mod fixture;

mod components;
mod configuration;
mod errors;
mod health;
mod moved;
mod presets;
mod qualities;
mod state;
mod switches;
mod system;
mod tasks;
mod workflows;
