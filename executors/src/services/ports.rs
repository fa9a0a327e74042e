//! Chooses the port of a service that runs as a process, and keeps other services away from it.

use std::fs::{self, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use tokio::net::{TcpStream, UnixListener};
use tokio::time::{Instant, sleep};

use super::process::ProcessSetup;
use super::{Links, SERVICE_FAILED};
use crate::place::{Place, no_folder};
use crate::process::Folder;

/// The kernel gives higher ports to outgoing connections, which could take a port before its service does.
const CHOSEN: std::ops::RangeInclusive<u16> = 29_000..=31_999;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Port {
    pub(super) number: u16,
    claim: Claim,
}

enum Claim {
    /// The name of an abstract socket is a lock among all workers that share the machine's ports.
    Machine { _lock: UnixListener },
    /// Sandboxes can write to this folder, so the worker opens nothing in it.
    Sandbox(Box<Folder>),
}

impl Port {
    /// Waits while the port is in use. Otherwise, a job would test the server of another.
    pub(super) async fn reserve(
        place: Place<'_>,
        name: &str,
        service: &ProcessSetup,
        taken: &Links,
    ) -> Result<Self, TaskError> {
        let mut numbers = Vec::from_iter(service.port.map_or(CHOSEN, |port| port..=port));
        numbers.retain(|number| !taken.ports.values().any(|port| port == number));
        // Without `SO_REUSEADDR`, a server cannot take a port that was used in the last minute.
        let random = RandomState::new();
        numbers.sort_by_cached_key(|number| random.hash_one(number));
        let busy = || {
            let advice = "remove its `port`, and let it listen on $PORT";
            TaskError::new(SERVICE_FAILED, format!("the port of the service {name} is in use: {advice}"))
        };
        // The containers of a pod share their ports.
        if place.setup.is_isolated() && place.setup.pod.is_none() {
            let (number, folder) = (numbers.pop().ok_or_else(busy)?, Folder::new()?);
            fs::set_permissions(folder.path(), Permissions::from_mode(0o700)).map_err(no_folder)?;
            return Ok(Self { number, claim: Claim::Sandbox(Box::new(folder)) });
        }
        let mut begun = Instant::now();
        let mut notice = Some(format!("Waiting for the port of the service {name}, which is in use"));
        while !numbers.is_empty() && begun.elapsed() < service.ready_limit() {
            if let Some(port) = numbers.iter().copied().find_map(Self::on_machine) {
                return Ok(port);
            }
            // Another job frees the port in the end, so only the step's timeout limits that wait.
            if service.port.is_some_and(|number| lock(number).is_none()) {
                begun = Instant::now();
            }
            if let Some(notice) = notice.take() {
                place.ctx.log_to(&LogStream::System, notice);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(busy())
    }

    fn on_machine(number: u16) -> Option<Self> {
        let lock = lock(number)?;
        let binds = [
            TcpListener::bind((Ipv4Addr::LOCALHOST, number)),
            TcpListener::bind((Ipv6Addr::LOCALHOST, number)),
        ];
        let is_used = binds
            .into_iter()
            .any(|bound| bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse));
        (!is_used).then_some(Self { number, claim: Claim::Machine { _lock: lock } })
    }

    pub(super) fn socket_folder(&self) -> Option<&Path> {
        match &self.claim {
            Claim::Machine { .. } => None,
            Claim::Sandbox(folder) => Some(folder.path()),
        }
    }

    /// Whether the service accepts connections. In a sandbox, `init.pl` reports that.
    pub(super) async fn is_open(&self) -> bool {
        if let Some(folder) = self.socket_folder() {
            return folder.join("open").symlink_metadata().is_ok();
        }
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.number)).await.is_ok()
            || TcpStream::connect((Ipv6Addr::LOCALHOST, self.number)).await.is_ok()
    }
}

fn lock(number: u16) -> Option<UnixListener> {
    UnixListener::bind(format!("\0orc-service-port-{number}")).ok()
}
