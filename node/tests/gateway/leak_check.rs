//! Searches the log and the data folder of each node that a test has started for secrets and credentials.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Seek,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::{leaks, node::temporary_folders};

/// The places that a process writes to.
struct Outputs {
    log: Option<File>,
    data: Option<PathBuf>,
}

fn registered() -> MutexGuard<'static, BTreeMap<u32, Outputs>> {
    static BY_PID: Mutex<BTreeMap<u32, Outputs>> = Mutex::new(BTreeMap::new());
    BY_PID.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A file without a name, for the stderr of a node.
pub fn log() -> File {
    tempfile::tempfile().expect("a temporary file")
}

/// Looks up where a running child process writes. This also works if a test has changed the command.
pub fn register(pid: u32) {
    let stderr = PathBuf::from(format!("/proc/{pid}/fd/2"));
    let log = stderr.is_file().then(|| File::open(stderr).ok()).flatten();
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let data =
        arguments.split('\0').skip_while(|argument| *argument != "--data-dir").nth(1).map(PathBuf::from);
    registered().entry(pid).or_insert(Outputs { log, data });
}

pub fn forget(pid: u32) {
    registered().remove(&pid);
}

/// Returns the leaks of a registered process.
pub fn search(pid: u32) -> Vec<String> {
    let mut registered = registered();
    let Some(Outputs { log, data }) = registered.get_mut(&pid) else { return Vec::new() };
    let folders = data.clone().map_or_else(|| temporary_folders(pid), |data| vec![data]);
    let mut found: Vec<String> = folders.iter().flat_map(|folder| leaks::in_path(folder)).collect();
    if let Some(log) = log {
        log.rewind().expect("the log is a file");
        found.extend(leaks::in_stream("the node's log", log));
    }
    found
}

/// Fails the test on drop if the process with this id has leaked anything.
pub struct SearchOnDrop(pub u32);

impl Drop for SearchOnDrop {
    fn drop(&mut self) {
        leaks::assert_none(&search(self.0));
    }
}
