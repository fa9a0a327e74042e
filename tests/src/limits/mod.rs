//! Holds a cluster at all of its limits simultaneously while measuring the latency of ordinary calls. Queues,
//! tables and connections are refilled at a modest rate, so the load generator does not distort the
//! measurement.

mod calls;
mod fill;
mod flood;
mod harness;
mod holders;
mod memory;
mod probes;
mod refused;
pub mod report;
pub mod round;
mod sockets;
