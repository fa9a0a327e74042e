//! Keeps the promise of `pull: always`: an attempt uses the image that its tag names when the attempt begins.
//!
//! The kubelet pulls only when it starts a container, which serves the pod's first attempt. For a later one, the worker
//! restarts the script's container. It cannot restart a service, or a container in which another step runs. It then
//! restarts that container's puller, and the bridge reports whether the two have the same image. If not, the step fails.

use orc_client::wire::LogStream;
use orc_client::wire::container::Container;
use orc_client::wire::pools::FaultKind;
use orc_client::{TaskCtx, TaskError};
use orc_internal::pod::{PULLER_PREFIX, PlannedService};
use tokio::time::{Instant, sleep};

use super::launcher::Launcher;
use super::reports::REPORT_INTERVAL;
use super::{NOT_IN_POD, Pod};

impl Pod {
    /// Every attempt calls this, even one without a container: the tag may move before the next one.
    pub(crate) fn record_attempt(&self, ctx: &TaskCtx) {
        self.0.first_attempt.get_or_init(|| (ctx.task_id().to_owned(), ctx.token()));
    }

    pub(crate) async fn refresh_image(&self, ctx: &TaskCtx, setting: &Container) -> Result<(), TaskError> {
        if self.is_first_attempt(ctx) || !setting.pull {
            return Ok(());
        }
        let (launcher, needed_at) = (self.launcher(setting)?, Instant::now());
        let mut pulled_at = launcher.pulled_at.lock().await;
        // Steps share a pull, unless it began before one of them: the step before that one may have moved the tag.
        if *pulled_at > Some(needed_at) {
            return Ok(());
        }
        let Ok(_usage) = launcher.usage.try_write() else {
            drop(pulled_at);
            return self.check_image(ctx, &launcher.name, "another step").await;
        };
        let begun = Instant::now();
        self.restart(ctx, launcher).await?;
        *pulled_at = Some(begun);
        Ok(())
    }

    pub(super) async fn check_service_image(
        &self,
        ctx: &TaskCtx,
        name: &str,
        planned: &PlannedService,
    ) -> Result<(), TaskError> {
        if self.is_first_attempt(ctx) || !planned.service.pull {
            return Ok(());
        }
        self.check_image(ctx, &planned.container, &format!("the service {name}")).await
    }

    fn is_first_attempt(&self, ctx: &TaskCtx) -> bool {
        self.0.first_attempt.get().is_some_and(|(task, token)| task == ctx.task_id() && *token == ctx.token())
    }

    /// Fails if the tag names another image than that of `container`, in which `occupant` runs.
    async fn check_image(&self, ctx: &TaskCtx, container: &str, occupant: &str) -> Result<(), TaskError> {
        let puller =
            self.0.pullers.iter().find(|one| one.name.strip_prefix(PULLER_PREFIX) == Some(container));
        let (puller, needed_at) = (puller.expect("a container with `pull` has a puller"), Instant::now());
        let mut pulled_at = puller.pulled_at.lock().await;
        if *pulled_at > Some(needed_at) {
            return Ok(());
        }
        let (image, begun) = (&puller.setting.image, Instant::now());
        // The worker does not count a start that has ended before its launcher connected.
        let reported = self.0.reports.fault(&puller.name).await.map_or(0, |fault| fault.exits);
        let exits = self.restart(ctx, puller).await?.max(reported.saturating_add(1));
        ctx.log_to(&LogStream::System, format!("Waiting for the pool to report whether {image} has changed"));
        loop {
            match self.0.reports.fault(&puller.name).await.filter(|fault| fault.exits >= exits) {
                Some(fault) if fault.kind == FaultKind::ImageUnchanged => break,
                Some(fault) if fault.kind == FaultKind::ImageChanged => {
                    let message = format!(
                        "the image {image} has changed, but {occupant} already runs in the old one in the job's pod: \
                         give this step a `workspace` of its own. The tag has moved {}",
                        fault.message
                    );
                    return Err(TaskError::permanent(NOT_IN_POD, message));
                }
                _ => sleep(REPORT_INTERVAL).await,
            }
        }
        *pulled_at = Some(begun);
        Ok(())
    }

    /// Returns how often the container has ended when it runs again.
    async fn restart(&self, ctx: &TaskCtx, launcher: &Launcher) -> Result<u32, TaskError> {
        let line = format!(
            "Restarting a container to pull the image {}. Kubernetes pauses longer before each restart",
            launcher.setting.image
        );
        ctx.log_to(&LogStream::System, line);
        let old = self.connect(ctx, launcher).await?;
        let exits = old.start;
        old.restart_container().await;
        self.connect(ctx, launcher).await.map(|_| exits)
    }
}
