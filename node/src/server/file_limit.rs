//! Raises the open-file limit to the system's maximum. Lowers the connection limits if there are still too
//! few file descriptors.

use rustix::process::{Resource, getrlimit, setrlimit};
use tracing::warn;

use crate::config::Limits;

/// The file descriptors reserved for database tables, logs, connections to other nodes, and clients that are
/// being refused.
const RESERVED: usize = 512;

/// Raises the limit on open files and returns it.
pub(super) fn raise() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        warn!(%error, "the limit on open files cannot be raised");
    }
    getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}

/// Lowers the limits on connections if clients could otherwise use up all file descriptors. The node stops if
/// its database cannot open a file.
pub(super) fn fit(limits: Limits, files: usize) -> Limits {
    let connections = files - RESERVED.min(files / 2);
    if connections >= limits.connections {
        return limits;
    }
    let needed = limits.connections + RESERVED;
    warn!(
        allowed = files,
        needed, connections, "too few open files: limits.connections is lowered; raise LimitNOFILE"
    );
    let connections_per_peer = (limits.connections_per_peer * connections).div_ceil(limits.connections);
    Limits { connections, connections_per_peer, ..limits }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let most = getrlimit(Resource::Nofile);
        let fewer = rustix::process::Rlimit { current: most.maximum.map(|most| most / 2), ..most };
        setrlimit(Resource::Nofile, fewer).expect("the limit can be lowered");
        raise();
        assert_eq!(getrlimit(Resource::Nofile).current, most.maximum);
    }
}
