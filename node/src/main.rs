//! The `orc` binary: sets the allocator and runs the command line.

use std::process::ExitCode;

/// A node often allocates small objects on one thread and frees them on another. mimalloc handles this
/// pattern faster than the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    orc_node::run_command_line()
}
