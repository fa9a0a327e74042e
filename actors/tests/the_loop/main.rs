//! Tests of the actors over a plain `State` behind a mutex, without Raft and disk.
//! The tests share one binary, because linking is the slow part of the build.

mod messages;
mod polls;
mod proposals;
mod runs;
mod schedules;
mod sessions;
mod subscriptions;
mod supervision;
mod support;
