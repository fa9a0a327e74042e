//! Opens the store of a single node that has no network. The data is on the same disk as the build folder.

use std::{path::Path, sync::Arc, time::Duration};

use orc_raft::{
    error::Chain,
    store::{self, OpenOptions, Opened},
};
use tempfile::TempDir;

/// A data folder that is removed on drop.
pub fn folder() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the folder of the build is writable")
}

/// Opens a data folder with a log cache of this size. Rows are written to disk only on request.
pub fn open(data: &Path, log_cache_bytes: usize) -> Opened {
    let options = OpenOptions {
        fatal: Arc::new(|fatal| panic!("fatal: {}", Chain(fatal))),
        flush_interval: Duration::from_secs(3_600),
        log_cache_bytes,
        ..OpenOptions::new(1)
    };
    store::open(data, options).expect("the folder is writable")
}

/// Creates the async runtime on which a benchmark waits for answers from the store's threads.
pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime of one thread")
}
