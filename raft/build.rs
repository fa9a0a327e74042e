//! Tells the linker where RocksDB is. Debug builds get the library that is ready soonest, and release
//! builds get the optimized one.

use std::{
    env,
    process::{Command, ExitCode, Stdio},
};

const SCRIPT: &str = "../tools/rocksdb.sh";
/// The value of `ROCKSDB_LIB_DIR` in `.cargo/config.toml`.
const PLACEHOLDER: &str = "/nonexistent/chosen-by-orc-raft";

fn main() -> ExitCode {
    for variable in ["ROCKSDB_LIB_DIR", "ORC_CACHE"] {
        println!("cargo::rerun-if-env-changed={variable}");
    }
    // The user has named a library, or the bindings compile their own, as they do for `cargo install --git`.
    if env::var("ROCKSDB_LIB_DIR").as_deref() != Ok(PLACEHOLDER) {
        return ExitCode::SUCCESS;
    }
    let kind = if env::var("PROFILE").as_deref() == Ok("release") { "optimized" } else { "quick" };
    let output = Command::new("bash").args([SCRIPT, kind]).stderr(Stdio::inherit()).output();
    let output = output.expect("bash is installed");
    if !output.status.success() {
        eprintln!("RocksDB could not be prepared. Remove the cause above, then run: make setup");
        return ExitCode::FAILURE;
    }
    let folder = String::from_utf8_lossy(output.stdout.trim_ascii_end());
    println!("cargo::rustc-link-search=native={folder}");
    println!("cargo::rerun-if-changed={folder}/complete");
    println!("cargo::rerun-if-changed={SCRIPT}");
    ExitCode::SUCCESS
}
