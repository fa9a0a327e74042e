//! Per-node clocks that a test can set, based on libfaketime. A program reads its clock offset from a file
//! whenever it asks for the time.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

/// The clocks of a node that can be set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Clocks {
    /// The node uses the real clocks, which cannot be set.
    #[default]
    Real,
    /// The wall clock.
    Wall,
    /// The wall clock and the monotonic clock. The monotonic clock must never be set back.
    All,
}

/// Makes a command read its clock offset from the file `clock`.
pub fn use_clock(command: &mut Command, clock: &Path, clocks: Clocks) -> Result<()> {
    if !clock.exists() {
        set(clock, 0)?;
    }
    command.env("LD_PRELOAD", library()?).env("FAKETIME_TIMESTAMP_FILE", clock);
    let monotonic_stays = if clocks == Clocks::Wall { "1" } else { "0" };
    command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", monotonic_stays);
    Ok(())
}

/// Whether a running program has loaded libfaketime. A failure to load the library would otherwise go
/// unnoticed.
pub fn uses_own_clock(pid: u32) -> Result<bool> {
    Ok(fs::read_to_string(format!("/proc/{pid}/maps"))?.contains("libfaketime"))
}

/// Sets a clock this many seconds ahead of the real one.
pub fn set(clock: &Path, ahead: i64) -> Result<()> {
    // The file is replaced atomically, because programs read it all the time.
    let beside = clock.with_extension("tmp");
    fs::write(&beside, format!("{ahead:+}"))?;
    Ok(fs::rename(&beside, clock)?)
}

/// Whether the library that sets clocks is installed.
pub fn available() -> bool {
    library().is_ok()
}

fn library() -> Result<PathBuf> {
    let folders = fs::read_dir("/usr/lib")?.filter_map(|entry| Some(entry.ok()?.path()));
    let found = folders.map(|folder| folder.join("faketime/libfaketimeMT.so.1")).find(|path| path.exists());
    found.context("clocks need libfaketime: apt-get install faketime")
}
