//! Holds a cluster at all of its limits simultaneously while measuring the latency of ordinary calls. The
//! load generator refills queues and tables and reopens connections at a modest rate, so that it does not
//! distort the measurement.

mod calls;
mod fill;
mod flood;
mod harness;
mod holders;
pub mod memory;
mod probes;
mod refused;
pub mod report;
pub mod round;
mod sockets;
