//! Decides what a test does on a machine that lacks a tool or a privilege. In CI, the test fails. Elsewhere,
//! the test is skipped, and `make test` counts it. The tests of `node` and `executors` include this file too.

use std::{env, fs::File, io::Write, path::PathBuf};

/// Returns `is_met`. After `false`, the caller must leave out the checks that have this need.
#[must_use]
pub fn met(is_met: bool, need: &str) -> bool {
    if is_met {
        return true;
    }
    assert!(env::var("CI").as_deref() != Ok("true"), "this test needs {need}, and CI skips no test");
    let line = format!("skipped {}: needs {need}\n", std::thread::current().name().unwrap_or("a test"));
    let written = match env::var_os("ORC_TEST_SKIPS") {
        Some(path) => {
            File::options().append(true).open(path).and_then(|mut file| file.write_all(line.as_bytes()))
        }
        // Unlike `eprintln!`, a direct write is not captured by `cargo test`.
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("the list of skipped tests is writable");
    false
}

/// Like [`met`], for a program on `PATH`.
#[must_use]
pub fn program(name: &str) -> bool {
    any_program(&[name]).is_some()
}

/// Like [`program`], for a program that has several names. Returns its path.
#[must_use]
pub fn any_program(names: &[&str]) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path)
        .find_map(|folder| names.iter().map(|name| folder.join(name)).find(|program| program.is_file()));
    met(found.is_some(), &format!("`{}` on PATH", names.join("` or `"))).then_some(found?)
}
