//! Runs the scripts of one job in the other containers of the worker's pod. See decision 125.
//!
//! The worker's container has the claim's token, so nothing that a script controls runs in it. Each other container
//! runs `launcher.c`, which starts programs for the worker. [`orc_internal::pod`] describes the folders that they share.
//!
//! A script's failure is a verdict only while its pod is intact. If the pod is stopping, or a container vanishes for no
//! known reason, the worker gives the pod up without a result. The cluster then treats it as any lost worker.

mod files;
mod launcher;
mod pulls;
mod reports;
mod script;
mod services;
#[cfg(test)]
mod tests;
mod users;
mod volume;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use orc_api::abilities::{self, Ability};
use orc_client::wire::LogStream;
use orc_client::wire::container::Container;
use orc_client::{Client, TaskCtx, TaskError};
use orc_internal::pod::Plan;
use tokio::net::UnixListener;
use tokio::sync::watch;

use self::launcher::Launcher;
use self::reports::Reports;
use self::services::KnownEnds;
pub(crate) use self::volume::Volume;
use crate::setup::StepSetup;
use crate::{Workdir, Workspaces};

const NOT_IN_POD: &str = "NOT_IN_POD";
/// What a worker offers because it is in a pod.
pub(crate) const ABILITIES: [Ability; 2] = [abilities::CONTAINER, abilities::SERVICE_CONTAINERS];
/// How long the last log lines have to reach the cluster before the worker gives up.
const LOG_DELAY: Duration = Duration::from_millis(500);

/// The labels of the abilities that the worker of a pod offers, except that of its disk.
#[must_use]
pub fn pod_labels() -> Vec<(String, String)> {
    let all = crate::run::ABILITIES.into_iter().chain(crate::workspaces::ABILITIES).chain(ABILITIES);
    all.map(Ability::pair).collect()
}

/// The pod in which this worker runs.
#[derive(Clone)]
pub struct Pod(Arc<Parts>);

struct Parts {
    plan: Plan,
    volume: Arc<Volume>,
    launchers: Vec<Launcher>,
    pullers: Vec<Launcher>,
    /// The services of a stopping pod run until these sockets close.
    _of_services: Vec<UnixListener>,
    reports: Reports,
    known_ends: Mutex<BTreeMap<String, KnownEnds>>,
    /// The task and the fencing token of the attempt for which the pod has pulled its images.
    first_attempt: OnceLock<(String, u64)>,
    is_stopping: AtomicBool,
    given_up: watch::Sender<Option<String>>,
}

impl fmt::Debug for Pod {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Pod").field(&self.0.plan.claim).finish()
    }
}

impl Pod {
    /// Creates the folders that the containers mount, and the launcher. The pod's init container calls this.
    ///
    /// # Errors
    /// Returns an error if the volume cannot be written.
    pub fn prepare(volume: &Path, plan: &Plan) -> io::Result<()> {
        Volume::new(volume).prepare(plan)
    }

    /// Returns whether this is the first start of the pod's worker. A later process must not connect.
    ///
    /// # Errors
    /// Returns an error if the volume cannot be written.
    pub fn record_start(volume: &Path) -> io::Result<bool> {
        Volume::new(volume).record_start()
    }

    /// Opens the sockets for the containers of a prepared volume. The result runs all scripts in those containers.
    ///
    /// # Errors
    /// Returns an error if the volume cannot be written.
    pub async fn open(volume: &Path, plan: Plan, client: Client) -> io::Result<(Self, Workdir)> {
        let volume = Arc::new(Volume::new(volume));
        let launchers =
            plan.containers.iter().map(|(name, setting)| Launcher::listen(&volume, name, setting));
        let launchers = launchers.collect::<io::Result<_>>()?;
        let pullers = plan.pullers().map(|(name, setting)| Launcher::listen(&volume, &name, &setting));
        let pullers = pullers.collect::<io::Result<_>>()?;
        let of_services = plan.services.values().map(|service| volume.listen(&service.container));
        let of_services = of_services.collect::<io::Result<_>>()?;
        let workspaces = Workspaces::in_pod(Arc::clone(&volume), &plan.claim, client.clone()).await?;
        let workdir =
            Workdir::default().with_workspaces(workspaces).with_copies(0).with_env(plan.env.clone());
        let pod = Self(Arc::new(Parts {
            reports: Reports::new(client, &plan.claim),
            plan,
            volume,
            launchers,
            pullers,
            _of_services: of_services,
            known_ends: Mutex::default(),
            first_attempt: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            given_up: watch::Sender::new(None),
        }));
        Ok((pod.clone(), workdir.in_pod(pod)))
    }

    /// Records that the pod is being deleted or evicted. No later failure of a script counts.
    pub fn begin_stop(&self) {
        self.0.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Completes with the reason when the worker must exit without further results.
    pub async fn given_up(&self) -> String {
        let mut reasons = self.0.given_up.subscribe();
        let reason = reasons.wait_for(Option::is_some).await.map(|reason| reason.clone());
        reason.ok().flatten().expect("the pod keeps the sender")
    }

    pub(crate) fn volume(&self) -> &Volume {
        &self.0.volume
    }

    /// Gives a step its container, unless the pod has no place for it.
    pub(crate) fn admit(&self, setup: &mut StepSetup) -> Result<(), TaskError> {
        if setup.sandbox.is_some() || !setup.tools.is_empty() {
            let message =
                "a pod has no `sandbox` and no `tools`: use an `image`, or a worker outside the pool";
            return Err(TaskError::permanent(NOT_IN_POD, message));
        }
        self.launcher(setup.container.get_or_insert_with(|| self.0.plan.default_container.clone()))?;
        (setup.pod, setup.must_be_isolated) = (Some(self.clone()), true);
        Ok(())
    }

    fn launcher(&self, setting: &Container) -> Result<&Launcher, TaskError> {
        self.0.launchers.iter().find(|launcher| launcher.setting == *setting).ok_or_else(|| {
            let message = format!(
                "the job's pod has no container for the image {}, because this `image` was not known when the job \
                 began: compute it before the job, or give the step a `workspace` of its own",
                setting.image
            );
            TaskError::permanent(NOT_IN_POD, message)
        })
    }

    /// Returns only if a failure is the step's own.
    pub(crate) async fn confirm_failure(&self, ctx: &TaskCtx) {
        if self.is_stopping() && !ctx.is_cancelled() {
            self.give_up(ctx, "the step has failed while its pod was stopping").await
        }
    }

    fn is_stopping(&self) -> bool {
        self.0.is_stopping.load(Ordering::SeqCst)
    }

    async fn give_up<T>(&self, ctx: &TaskCtx, reason: &str) -> T {
        self.begin_stop();
        ctx.log_to(&LogStream::System, format!("This attempt has no result, because {reason}"));
        let pod = self.clone();
        let reason = reason.to_owned();
        // The future of the attempt may be dropped meanwhile.
        tokio::spawn(async move {
            tokio::time::sleep(LOG_DELAY).await;
            pod.0.given_up.send_replace(Some(reason));
        });
        ctx.alive_while(std::future::pending()).await
    }
}
