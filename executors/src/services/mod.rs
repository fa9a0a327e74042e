//! Runs the services of blocks, and those of steps without an `image`. See decision 091.

mod group;
mod ports;
mod process;
mod registry;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orc_client::TaskError;

use group::Group;
pub(crate) use group::GroupSetup;
pub(crate) use registry::Registry;

use crate::place::Place;
use crate::setup::unless_cancelled;

pub(crate) const SERVICE_FAILED: &str = "SERVICE_FAILED";
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of each output stream of a service is copied to the log of a failed attempt.
pub(crate) const LOG_BYTES: usize = 8 * 1024;

/// The services that one program uses. They run at least as long as this value exists.
#[derive(Default)]
pub(crate) struct Services {
    groups: Vec<Arc<Group>>,
    pub(crate) links: Links,
}

impl Services {
    /// Starts the services of a step that do not run yet, and waits until all are ready.
    pub(crate) async fn join(place: Place<'_>) -> Result<Self, TaskError> {
        let mut services = Self::default();
        for setup in &place.setup.service_groups {
            let joined = place.workdir.services.join(place, setup, &services.links);
            let group = unless_cancelled(place.ctx, joined).await??;
            services.links.extend(&group.links);
            services.groups.push(group);
        }
        Ok(services)
    }

    /// Stops the services that no block keeps.
    pub(crate) async fn leave(self, place: Place<'_>, has_failed: bool) {
        for setup in place.setup.service_groups.iter().filter(|_| !has_failed) {
            place.workdir.services.release(place.ctx, setup).await;
        }
        for group in self.groups.into_iter().rev() {
            if has_failed {
                group.show_logs(place.ctx).await;
            }
            if let Some(group) = Arc::into_inner(group) {
                group.stop().await;
            }
        }
    }
}

/// The ways from a program to its services.
#[derive(Clone, Default)]
pub(crate) struct Links {
    /// The network for a program in a container.
    pub(crate) network: Option<String>,
    /// The port of each service on `localhost`.
    ports: BTreeMap<String, u16>,
    /// Each sandbox has its own `localhost`, so a port leads through a Unix socket in one of these folders.
    sockets: BTreeMap<u16, PathBuf>,
    /// The port on which the program itself listens.
    own_port: Option<u16>,
}

impl Links {
    pub(crate) fn variables(&self) -> impl Iterator<Item = (OsString, OsString)> {
        self.ports.iter().map(|(name, port)| {
            let name = format!("ORC_SERVICE_{}_PORT", name.to_ascii_uppercase().replace('-', "_"));
            (name.into(), port.to_string().into())
        })
    }

    /// The folder of each socket, with its path in a sandbox.
    pub(crate) fn mounts(&self) -> impl Iterator<Item = (&Path, PathBuf)> {
        self.sockets.iter().map(|(port, folder)| (folder.as_path(), format!("/run/orc/ports/{port}").into()))
    }

    /// The entries for the argument `PORTS` of `init.pl`.
    pub(crate) fn relays(&self) -> String {
        let role = |port| if self.own_port == Some(port) { "own" } else { "service" };
        self.sockets.keys().map(|&port| format!(" {port}={}", role(port))).collect()
    }

    fn extend(&mut self, inner: &Self) {
        self.network = inner.network.clone().or(self.network.take());
        self.ports.extend(inner.ports.clone());
        self.sockets.extend(inner.sockets.clone());
    }
}

pub(crate) fn not_ready(name: &str, limit: Duration, reason: &str) -> TaskError {
    let message = format!(
        "the service {name} was not ready within {limit:?}: {reason}. Read its output in the step's log, or raise \
         `readyTimeout`"
    );
    TaskError::new(SERVICE_FAILED, message)
}

pub(crate) fn exited(name: &str, code: impl std::fmt::Display) -> TaskError {
    let message = format!("the service {name} ended with exit code {code}. Its output is in the step's log");
    TaskError::new(SERVICE_FAILED, message)
}
