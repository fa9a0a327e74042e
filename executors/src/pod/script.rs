//! Runs a script in its container, and explains why that container does not run.

use std::collections::BTreeMap;
use std::time::Duration;

use orc_client::wire::container::Container;
use orc_client::wire::pools::{ContainerFault, FaultKind};
use orc_client::wire::{LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use super::Pod;
use super::files::SharedFiles;
use super::launcher::{Connection, Launcher, Request};
use super::reports::REPORT_INTERVAL;
use super::users::{needs_return, take_back, trust_repositories};
use crate::container::{self, CONTAINER_FAILED, HOME, OUT_OF_MEMORY};
use crate::exports::{DEFAULT_PATH, extend_path};
use crate::job::ConfinedFolders;
use crate::place::{Place, no_folder};
use crate::process::{Finished, KILLED, Program, RemoteEnd, Stopped, supervise_remote};
use crate::setup::unless_cancelled;

/// A shorter wait for a container is not worth a line in the log.
const SILENT_WAIT: Duration = Duration::from_secs(1);
/// How long a step waits for a registry that fails. The kubelet tries five times meanwhile.
const PULL_PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 4 } else { 300 });
/// How long a launcher may take to show that it has survived the kill of a script.
const SIGN_OF_LIFE_WITHIN: Duration = Duration::from_secs(5);

impl Pod {
    /// Like [`crate::process::run`], in the container of `setting`. `on_stop` is that of a [`container::Job`].
    pub(crate) async fn run(
        &self,
        place: Place<'_>,
        setting: &Container,
        mut program: Program,
        on_stop: &(dyn Fn(Option<&Finished>) + Sync),
    ) -> Result<Finished, Stopped> {
        let (ctx, launcher, begun) = (place.ctx, self.launcher(setting)?, Instant::now());
        let prepare = async {
            self.await_services(ctx, &place.setup.services).await?;
            let usage = launcher.usage.read().await;
            Ok::<_, TaskError>((usage, self.connect(ctx, launcher).await?))
        };
        let (_usage, connection) = tokio::select! {
            connected = unless_cancelled(ctx, prepare) => connected.flatten(),
            () = sleep(program.timeout.unwrap_or_default()), if program.timeout.is_some() => {
                Err(TaskError::new(codes::TASK_TIMEOUT, "the step timed out while its containers started"))
            }
        }?;
        let (start, returns_files) = (connection.start, needs_return(&setting.image, connection.uid)?);
        let mut request = request(place, &program, &connection)?;
        if returns_files || self.0.plan.containers.values().any(|other| other.user.is_some()) {
            trust_repositories(place.folder, &mut request.env).map_err(no_folder)?;
        }
        let files = SharedFiles::new(self.volume(), place.folder).map_err(no_folder)?;
        request
            .argv
            .iter_mut()
            .chain(request.env.values_mut())
            .for_each(|text| *text = files.translate(text));
        program.timeout = program.timeout.map(|timeout| timeout.saturating_sub(begun.elapsed()));
        let (finished, end) =
            Box::pin(supervise_remote(connection.start(&request).await?, program, ctx)).await;
        let error = match end {
            RemoteEnd::Stopped(error) => Some(error),
            RemoteEnd::Exited if finished.exit_code() != i32::from(KILLED) => None,
            RemoteEnd::Exited if ctx.alive_while(launcher.has_survived(start, SIGN_OF_LIFE_WITHIN)).await => {
                let what = "the script was killed, probably because it ran out of memory";
                setting.memory.map(|_| out_of_memory(what, setting.memory))
            }
            RemoteEnd::Exited | RemoteEnd::Vanished => Some(self.explain_end(ctx, launcher, start).await),
        };
        if returns_files {
            if ctx.is_cancelled() && files.collect().is_ok() {
                on_stop(Some(&finished));
            }
            ctx.alive_while(take_back(ctx, launcher, &files.seen_at)).await;
        }
        files.collect().map_err(no_folder)?;
        if error.is_some() || finished.exit_code() != 0 {
            ctx.alive_while(self.show_services(ctx, &place.setup.services)).await;
        }
        match error {
            Some(error) => Err(Stopped { error, partial: Some(finished) }),
            None => Ok(finished),
        }
    }

    /// Identifies an image for its caches. The worker cannot see its layers, but most images name versions in variables.
    pub(crate) async fn image_hash(&self, ctx: &TaskCtx, setting: &Container) -> Result<String, TaskError> {
        let mut env = self.connect(ctx, self.launcher(setting)?).await?.env;
        env.retain(|name, _| {
            !matches!(name.as_str(), "HOSTNAME" | "HOME")
                && !name.starts_with("KUBERNETES_")
                && !self.0.plan.filled_variables.contains(name)
        });
        Ok(hex::encode(Sha256::digest(serde_json::json!([setting.image, env]).to_string())))
    }

    pub(super) async fn connect(&self, ctx: &TaskCtx, launcher: &Launcher) -> Result<Connection, TaskError> {
        tokio::select! {
            biased;
            connection = launcher.accept() => Ok(connection),
            error = self.obstacle(ctx, launcher) => Err(error),
        }
    }

    /// Logs why a container does not run yet, and completes if it cannot start.
    async fn obstacle(&self, ctx: &TaskCtx, launcher: &Launcher) -> TaskError {
        let Container { image, memory, .. } = &launcher.setting;
        let mut wait = Wait::new(format!("the container of {image}"));
        loop {
            sleep(REPORT_INTERVAL).await;
            let (fault, starts) = (self.0.reports.fault(&launcher.name).await, launcher.start_count());
            // A report may be older than the container's last start.
            let fault = fault.filter(|fault| fault.exits >= starts);
            if let Err(error) = wait.note(ctx, image, fault.as_ref()) {
                return error;
            }
            // The kubelet starts a container again that has ended while it was of use.
            let Some(fault) = fault.filter(|fault| fault.exits > starts) else { continue };
            match fault.kind {
                FaultKind::OutOfMemory => {
                    return out_of_memory("the script's container ran out of memory at its start", *memory);
                }
                FaultKind::Exited => {
                    let advice = "Check that the image is for the processor of the pool's machines";
                    return TaskError::new(
                        CONTAINER_FAILED,
                        format!("the container of {image} ends at its start: {}. {advice}", fault.message),
                    );
                }
                FaultKind::Lost => {
                    let reason = format!("the container of {image} has stopped: {}", fault.message);
                    return self.give_up(ctx, &reason).await;
                }
                _ => {}
            }
        }
    }

    /// Returns only if the script has caused the end of its container, or the attempt is cancelled.
    async fn explain_end(&self, ctx: &TaskCtx, launcher: &Launcher, start: u32) -> TaskError {
        self.confirm_failure(ctx).await;
        let image = &launcher.setting.image;
        let reason = match unless_cancelled(ctx, self.0.reports.explain(&launcher.name, start)).await {
            Err(cancelled) => return cancelled,
            Ok(Some(fault)) if fault.kind == FaultKind::OutOfMemory => {
                return out_of_memory("the script ran out of memory and was killed", launcher.setting.memory);
            }
            Ok(Some(fault)) => format!("the container of {image} has stopped: {}", fault.message),
            Ok(None) => format!("the launcher in the container of {image} has ended, and no report says why"),
        };
        self.give_up(ctx, &reason).await
    }
}

fn request(place: Place<'_>, program: &Program, connection: &Connection) -> Result<Request, TaskError> {
    let mut own = container::variables(place.ctx, &place.dir.root, program);
    container::check_variables(&own)?;
    let path = connection.env.get("PATH").map_or(DEFAULT_PATH, String::as_str);
    own.entry("HOME".to_owned()).or_insert_with(|| HOME.to_owned());
    own.entry("PATH".to_owned()).or_insert_with(|| ConfinedFolders::search_path(path));
    extend_path(&mut own, place.path_front, Some(path));
    // The image's /etc/passwd cannot get an account, and many tools read this variable before that file.
    let name = if connection.uid == 0 { "root" } else { "orc" };
    let mut env = BTreeMap::from([("USER".to_owned(), name.to_owned())]);
    env.extend(connection.env.clone().into_iter().chain(own));
    let folder = container::workdir(&place.dir.root, program.dir.as_deref())?;
    Ok(Request {
        argv: program.argv.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
        env,
        folder: Some(folder.to_string_lossy().into_owned()),
        merges_streams: program.merges_streams,
    })
}

/// The wait for a container that does not run yet.
pub(super) struct Wait {
    subject: String,
    begun: Instant,
    logged_reason: Option<String>,
    pull_fails_since: Option<Instant>,
}

impl Wait {
    pub(super) fn new(subject: String) -> Self {
        Self { subject, begun: Instant::now(), logged_reason: None, pull_fails_since: None }
    }

    /// Logs a long wait once, and again for each new reason. Fails if the image will not arrive.
    pub(super) fn note(
        &mut self,
        ctx: &TaskCtx,
        image: &str,
        fault: Option<&ContainerFault>,
    ) -> Result<(), TaskError> {
        let reason = match fault {
            Some(fault) if fault.kind == FaultKind::Unavailable => {
                return Err(unavailable(
                    image,
                    fault,
                    "Check its name, and the `imagePullSecrets` of the pool",
                ));
            }
            Some(fault) if fault.kind == FaultKind::PullFailing => {
                if self.pull_fails_since.get_or_insert_with(Instant::now).elapsed() >= PULL_PATIENCE {
                    let advice = format!(
                        "It has tried for {PULL_PATIENCE:?}: check that its machine reaches the registry"
                    );
                    return Err(unavailable(image, fault, &advice));
                }
                format!("Kubernetes will try the pull again: {}", fault.message)
            }
            Some(fault) if fault.kind == FaultKind::Blocked => {
                format!(
                    "Kubernetes cannot create the container, so check the pool's template: {}",
                    fault.message
                )
            }
            _ if self.logged_reason.is_some() => return Ok(()),
            _ => "the machine may be pulling an image of the pod".to_owned(),
        };
        if self.begun.elapsed() >= SILENT_WAIT && self.logged_reason.as_ref() != Some(&reason) {
            ctx.log_to(&LogStream::System, format!("Waiting for {}: {reason}", self.subject));
            self.logged_reason = Some(reason);
        }
        Ok(())
    }
}

fn unavailable(image: &str, fault: &ContainerFault, advice: &str) -> TaskError {
    TaskError::new(
        "IMAGE_UNAVAILABLE",
        format!("the pod cannot pull the image {image}: {}. {advice}", fault.message),
    )
}

pub(super) fn out_of_memory(what: &str, limit: Option<u64>) -> TaskError {
    let advice = match limit {
        Some(_) => container::memory_advice(limit),
        None => "It has the pool's limit: set `memory`, or use less".to_owned(),
    };
    TaskError::new(OUT_OF_MEMORY, format!("{what}. {advice}"))
}
