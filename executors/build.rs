//! Compiles the first process of containers. It is static, because an image may have no libraries.

use std::env;
use std::path::Path;
use std::process::Command;

const SOURCE: &str = "src/container/init.c";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let of_cargo = |name| env::var(name).expect("Cargo sets this variable");
    // Rust links with the C compiler of its target.
    let mut compiler = Command::new(env::var("RUSTC_LINKER").unwrap_or_else(|_| "cc".to_owned()));
    compiler.args([SOURCE, "-static", "-Os", "-s", "-o"]).arg(Path::new(&of_cargo("OUT_DIR")).join("init"));
    if matches!(of_cargo("CARGO_CFG_TARGET_ARCH").as_str(), "x86_64" | "aarch64") {
        compiler.args(["-nostdlib", "-ffreestanding", "-fno-stack-protector"]);
    }
    assert!(compiler.status().is_ok_and(|status| status.success()), "{compiler:?} failed: install gcc");
}
