//! Generates workflow files, and checks a trace of their execution against the laws. This module uses no
//! crate of the repository, so its expectations are independent of the rules. The tests of `node` share it.

#[macro_use]
pub mod case;
pub mod oracles;
mod random;
pub mod render;
mod shrink;
pub mod trace;
mod verdict;

/// Reads a number from the environment.
pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("the variable holds a number"))
}
