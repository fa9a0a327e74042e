//! Raises the limit on open files and connections to the maximum that the system allows.

use rustix::process::{Resource, getrlimit, setrlimit};
use tracing::warn;

/// The file descriptors reserved for database tables, logs and connections to other nodes.
const RESERVED: u64 = 512;

/// Raises the limit, and warns if it is still too low. The node stops if its database cannot open a file.
pub(super) fn raise(connections: usize) {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let raised = setrlimit(Resource::Nofile, limit);
    let needed = connections as u64 + RESERVED;
    if let Some(allowed) = getrlimit(Resource::Nofile).current.filter(|allowed| *allowed < needed) {
        let error = raised.err().map(|error| error.to_string());
        warn!(allowed, needed, error, "too few open files: raise LimitNOFILE or lower limits.connections");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let most = getrlimit(Resource::Nofile);
        let fewer = rustix::process::Rlimit { current: most.maximum.map(|most| most / 2), ..most };
        setrlimit(Resource::Nofile, fewer).expect("the limit can be lowered");
        raise(1);
        assert_eq!(getrlimit(Resource::Nofile).current, most.maximum);
    }
}
