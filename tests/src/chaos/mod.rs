//! Chaos tests, which inject real faults into a cluster under load. The nodes are real processes on simulated
//! machines. `orc-check` verifies the recording. See [`round::run`].

mod access;
mod behind;
mod bit_flips;
mod clocks;
mod damage;
mod disks;
mod export;
mod fail_points;
mod faults;
mod folders;
mod harness;
mod http;
mod inbox;
mod injector;
mod links;
mod load;
mod membership;
mod no_workers;
pub mod outages;
pub mod pipelines;
mod processes;
mod registers;
pub mod retrying;
mod revocation;
pub mod round;
mod slow_snapshots;
mod starts;
pub mod statistics;
pub mod timers;
mod upgrade;
mod watchers;
mod workers;

pub use faults::{FAULTS, Fault, fault};
