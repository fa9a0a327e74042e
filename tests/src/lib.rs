//! The harness of the end-to-end tests: real nodes and workers as processes, load generators, and the checks
//! that must hold after every fault. The harness accesses the product only through the binary and the client
//! library.

pub mod chaos;
mod check;
mod cluster;
mod durable;
mod examples;
pub mod leaks;
pub mod limits;
mod load;
pub mod login;
pub mod machines;
pub mod needs;
mod ports;
mod process;
mod script_worker;
mod turns;
mod waits;

// `Cargo.toml` says why this crate needs it.
use num_traits as _;

pub use check::{counted_once, equal_hashes, every_run_completed, started_once};
pub use cluster::{Cluster, Options};
pub use durable::{DurableLoad, DurableReport};
pub use examples::{example, run_example};
pub use load::{Load, Probe, Report, three_echo_steps};
pub use ports::free_ports;
pub use process::{Process, TempDir, binary};
pub use script_worker::{ScriptWorker, containers, test_engine, test_image};
pub use turns::{run_alone, take_turn};
pub use waits::{eventually, until};
