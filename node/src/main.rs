//! The `orc` binary: sets the allocator and runs the command line.

use std::process::ExitCode;

/// Many small allocations are made on one thread and freed on another. The system allocator handles this
/// pattern slowly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    orc_node::run_command_line()
}
