//! Requires TLS between nodes while access is on. The state on disk lags behind the log, so a marker file
//! carries the requirement across a restart. Only a node that has caught up lifts it.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_domain::AccessMode;
use tokio::time::{sleep, timeout};

use super::{Mode, ReplicaOptions, StartFailure, core::Core};
use crate::{
    store::{StateReader, files},
    transport::Security,
};

const MARKER: &str = "tls-required";
const RECHECK_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The settings before the state is loaded. A joining node with a key assumes that access is on.
pub(super) fn initial(options: &ReplicaOptions, is_new: bool) -> Security {
    let security = Security::new(options.trust.clone());
    let joins_with_key = is_new && matches!(options.mode, Mode::Join(_)) && options.trust.is_some();
    let is_marked = !is_new && options.data_dir.join(MARKER).exists();
    security.require_tls(joins_with_key || is_marked || options.founds_with_access);
    security
}

/// Applies the stored mode. Fails if TLS is required and the node has no key.
pub(super) fn load(security: &Security, reader: &StateReader, data: &Path) -> Result<(), StartFailure> {
    if reader.access().settings.mode == AccessMode::On {
        security.require_tls(true);
    }
    if security.requires_tls() && security.trust().is_none() {
        return Err(StartFailure::NoKey(data.to_owned()));
    }
    Ok(())
}

/// Follows the access mode. During the founding, TLS stays required although access is not on yet.
pub(super) async fn follow(core: Arc<Core>, data: PathBuf) {
    let (security, mut access) = (core.peers.security(), core.reader.watch_access());
    let mut is_marked = data.join(MARKER).exists();
    loop {
        let has_caught_up = core.caught_up.load(Ordering::Relaxed);
        // Read this before the mode, so that the end of the founding never meets the mode from before it.
        let is_founding = core.is_founding();
        let is_on = access.borrow_and_update().settings.mode == AccessMode::On;
        // A node without a key must be able to replay a past period in which access was on.
        if (has_caught_up && !is_founding) || (is_on && security.trust().is_some()) {
            security.require_tls(is_on);
        }
        let is_required = security.requires_tls();
        if is_marked != is_required && mark(data.join(MARKER), is_required).await {
            is_marked = is_required;
        }
        if is_marked != is_required {
            let _ = timeout(RETRY_AFTER, access.changed()).await;
        } else if is_required != is_on {
            sleep(RECHECK_AFTER).await;
        } else if access.changed().await.is_err() {
            return;
        }
    }
}

/// Writes or removes the marker, and returns whether that succeeded.
async fn mark(path: PathBuf, is_required: bool) -> bool {
    let change = move || {
        let changed = match (is_required, path.exists()) {
            (true, _) => files::replace(&path, b"This node accepts other nodes only over TLS.\n"),
            (false, true) => fs::remove_file(&path),
            (false, false) => Ok(()),
        };
        if let Err(error) = &changed {
            tracing::error!(%error, path = %path.display(), "the node cannot record whether it requires TLS");
        }
        changed.is_ok()
    };
    orc_runtime::blocking(change).await.unwrap_or(false)
}
