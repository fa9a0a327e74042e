//! Finds the container engine of a worker, and removes the containers that dead workers have left in it.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::{getegid, geteuid};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::process::Command;
use tokio::time::timeout;

use super::cleanup::Cleanup;
use crate::process::Folder;

const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// A docker or podman installation on the worker's machine.
#[derive(Clone, Debug)]
pub struct ContainerEngine {
    pub(super) program: String,
    pub(super) is_podman: bool,
    pub(crate) allows_gpus: bool,
    /// The user and group ids in a container whose files belong to the worker outside it.
    pub(super) owner: (u32, u32),
    /// The label of all containers and networks whose workers share this worker's temporary folder. Only for
    /// those can this worker tell whether their attempt has ended.
    pub(super) scope: String,
    /// The folder of Docker's daemon. A worker in a container may not see it.
    data_folder: PathBuf,
}

/// The error for a worker that cannot use any container engine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no container engine works ({0}). Install and start docker or podman, and let this user use it")]
pub struct NoContainerEngine(String);

impl ContainerEngine {
    /// Connects to the engine whose client is `program`. The default is `docker`, or else `podman`. Containers
    /// that dead workers have left behind are removed.
    ///
    /// # Errors
    /// [`NoContainerEngine`] if no engine answers.
    pub async fn connect(program: Option<&str>) -> Result<Self, NoContainerEngine> {
        let mut reasons = Vec::new();
        for program in program.map_or(vec!["docker", "podman"], |program| vec![program]) {
            match Self::probe(program).await {
                Ok(engine) => {
                    if let Err(NoContainerEngine(reason)) = engine.sweep().await {
                        tracing::warn!(reason, "abandoned containers could not be listed");
                    }
                    return Ok(engine);
                }
                Err(NoContainerEngine(reason)) => reasons.push(reason),
            }
        }
        Err(NoContainerEngine(reasons.join("; ")))
    }

    /// Sets whether a step may ask for the machine's GPUs. By default, it may not.
    #[must_use]
    pub fn with_gpus(self, allows_gpus: bool) -> Self {
        Self { allows_gpus, ..self }
    }

    /// Whether Docker's daemon is down, or has started since then. Each start creates the default network anew,
    /// unless the containers have survived. Without that network, the time of its data folder shows the start.
    /// Podman has no daemon.
    pub(crate) async fn has_stopped_since(&self, since: Instant) -> bool {
        if self.is_podman {
            return false;
        }
        let is_newer = |time: SystemTime| time.elapsed().is_ok_and(|age| age < since.elapsed());
        let inspect = ["network", "inspect", "--format={{.Created.UnixNano}}", "bridge"];
        let Ok(nanos) = ask(&self.program, &inspect).await else {
            return ask(&self.program, &["version"]).await.is_err()
                || self.data_folder.metadata().and_then(|folder| folder.modified()).is_ok_and(is_newer);
        };
        is_newer(UNIX_EPOCH + Duration::from_nanos(nanos.trim().parse().unwrap_or(0)))
    }

    async fn probe(program: &str) -> Result<Self, NoContainerEngine> {
        let info = ask(program, &["info", "--format", "{{json .}}"]).await?;
        let info: Value = serde_json::from_str(&info)
            .map_err(|_| NoContainerEngine(format!("{program}: it does not answer like docker or podman")))?;
        // Docker's client can exit with 0 although it has not reached its daemon.
        if let Some(error) = info["ServerErrors"][0].as_str() {
            return Err(NoContainerEngine(format!("{program}: {error}")));
        }
        let is_rootless = info["host"]["security"]["rootless"] == true
            || info["SecurityOptions"].as_array().is_some_and(|all| all.contains(&"name=rootless".into()));
        let temp = std::env::temp_dir();
        let inode = temp.metadata().map_or(0, |folder| folder.ino());
        let scope = Sha256::digest(format!("{inode} {}", temp.display()));
        Ok(Self {
            program: program.to_owned(),
            is_podman: info["host"].is_object(),
            allows_gpus: false,
            owner: if is_rootless { (0, 0) } else { (geteuid().as_raw(), getegid().as_raw()) },
            scope: format!("orc.scope={:.16}", hex::encode(scope)),
            data_folder: PathBuf::from(info["DockerRootDir"].as_str().unwrap_or_default()),
        })
    }

    /// The name of a secret ends with the scope, because podman cannot filter secrets by label.
    pub(super) fn secret_suffix(&self) -> String {
        format!("_{}", self.scope.replace('=', "."))
    }

    /// Removes the containers, networks and secrets of the attempts that no longer lock their folder.
    async fn sweep(&self) -> Result<(), NoContainerEngine> {
        let filter = format!("--filter=label={}", self.scope);
        let containers = ask(&self.program, &["ps", "--all", &filter, "--format={{.Names}}"]).await?;
        let networks = ask(&self.program, &["network", "ls", &filter, "--format={{.Name}}"]).await?;
        let secrets = if self.is_podman {
            ask(&self.program, &["secret", "ls", "--format={{.Name}}"]).await?
        } else {
            String::new()
        };
        let secrets = secrets.lines().filter(|name| name.ends_with(&self.secret_suffix()));
        let names = containers.lines().chain(networks.lines()).chain(secrets);
        let attempts: BTreeSet<&str> = names.filter_map(|name| name.split('_').next()).collect();
        let mut attempts = Vec::from_iter(attempts);
        // The network of a block's services can only be removed after the containers of its steps.
        attempts.sort_by_key(|attempt| networks.contains(*attempt));
        for attempt in attempts.into_iter().filter(|attempt| Folder::is_abandoned(attempt)) {
            if let Ok(cleanup) = Cleanup::start(self, attempt, None)
                && cleanup.run().await
            {
                tracing::info!(attempt, "removed the containers of a dead worker");
            }
        }
        Ok(())
    }
}

/// Returns what a call of the engine's client prints.
async fn ask(program: &str, arguments: &[&str]) -> Result<String, NoContainerEngine> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).kill_on_drop(true).output();
    let reason = match timeout(ANSWER_WITHIN, output).await {
        Ok(Ok(output)) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(Ok(output)) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => {
            "there is no such program".to_owned()
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {ANSWER_WITHIN:?}"),
    };
    Err(NoContainerEngine(format!("{program}: {reason}")))
}
