//! Compiles the programs that run in users' containers. They are static, because an image may have no libraries.

use std::env;
use std::path::Path;
use std::process::Command;

const PROGRAMS: [(&str, &str); 2] = [("init", "src/container/init.c"), ("launcher", "src/pod/launcher.c")];

fn main() {
    println!("cargo::rerun-if-changed=src/process/launch.h");
    let of_cargo = |name| env::var(name).expect("Cargo sets this variable");
    for (name, source) in PROGRAMS {
        println!("cargo::rerun-if-changed={source}");
        // Rust links with the C compiler of its target.
        let mut compiler = Command::new(env::var("RUSTC_LINKER").unwrap_or_else(|_| "cc".to_owned()));
        compiler.args([source, "-static", "-Os", "-s", "-o"]).arg(Path::new(&of_cargo("OUT_DIR")).join(name));
        if matches!(of_cargo("CARGO_CFG_TARGET_ARCH").as_str(), "x86_64" | "aarch64") {
            compiler.args(["-nostdlib", "-ffreestanding", "-fno-stack-protector"]);
        }
        assert!(compiler.status().is_ok_and(|status| status.success()), "{compiler:?} failed: install gcc");
    }
}
