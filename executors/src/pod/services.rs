//! Waits for the services with an `image`, which the kubelet runs for the whole job.
//!
//! Their hooks and probes leave marks in the volume, so a ready service needs no report. Each end of a service fails
//! one step. The next one waits for the kubelet to start it again.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::PoisonError;
use std::time::Duration;

use orc_client::wire::LogStream;
use orc_client::wire::container::Service;
use orc_client::wire::pools::FaultKind;
use orc_client::{TaskCtx, TaskError};
use orc_internal::pod::{self as layout, PlannedService};
use orc_internal::redaction::End;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::script::{WaitNotice, out_of_memory, unavailable};
use super::{NOT_IN_POD, Pod};
use crate::output::read_plain;
use crate::redaction::Redaction;
use crate::services::{READY_TIMEOUT, SERVICE_FAILED};

type Services = BTreeMap<String, Service>;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How much of the output of `ready` an error message quotes.
const QUOTE_BYTES: usize = 1024;

impl Pod {
    /// Returns when all these services are ready.
    pub(crate) async fn await_services(&self, ctx: &TaskCtx, services: &Services) -> Result<(), TaskError> {
        let mut waits = Vec::new();
        for (name, service) in services {
            waits.push(self.await_service(ctx, name, self.planned(ctx, name, service)?));
        }
        futures::future::try_join_all(waits).await.map(drop)
    }

    fn planned(&self, ctx: &TaskCtx, name: &str, service: &Service) -> Result<&PlannedService, TaskError> {
        let has_image = ctx.setup().is_some_and(|setup| setup.step.contains_key("container"));
        if has_image && layout::host_name(name).is_none() {
            let message = format!(
                "in a pod, `{name}` cannot be a host name: name the service with letters, digits and `-`"
            );
            return Err(TaskError::permanent(NOT_IN_POD, message));
        }
        self.0.plan.services.get(name).filter(|planned| planned.service == *service).ok_or_else(|| {
            let unknown = "these settings were not known when the job began, or another service has its name";
            let reason = self.0.plan.omitted_services.get(name).map_or(unknown, String::as_str);
            let message = format!(
                "the job's pod lacks the service {name}: {reason}. All services start with the pod, so give each its own \
                 name and settings that need no step's result, or give the step a `workspace` of its own"
            );
            TaskError::permanent(NOT_IN_POD, message)
        })
    }

    async fn await_service(
        &self,
        ctx: &TaskCtx,
        name: &str,
        planned: &PlannedService,
    ) -> Result<(), TaskError> {
        let limit = planned.service.ready_timeout.map_or(READY_TIMEOUT, Duration::from);
        let (mut notice, mut deadline) = (WaitNotice::new(format!("the service {name}")), None);
        loop {
            if let Some(error) = self.failure_of(name, planned).await {
                return Err(error);
            }
            let Some(reason) = self.why_not_ready(name, planned).await else { break };
            if !self.is_checked(planned) && self.known_ends(name) == 0 {
                notice.log(ctx, self.0.reports.latest().await.map(|report| report.message));
            } else if Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + limit) {
                let reason =
                    crate::cut::head(&Redaction::of_masks(ctx).line(&reason, End::Open), QUOTE_BYTES);
                let message = format!(
                    "the service {name} was not ready within {limit:?}: {reason}. Check it, or raise `readyTimeout`"
                );
                return Err(TaskError::new(SERVICE_FAILED, message));
            }
            sleep(POLL_INTERVAL).await;
        }
        if planned.service.ready.is_none() && planned.service.port.is_none() {
            let line =
                format!("The service {name} has neither `ready` nor `port`, so only its start is awaited");
            ctx.log_to(&LogStream::System, line);
        }
        Ok(())
    }

    /// Whether `readyTimeout` runs. The kubelet begins its probes only when it has pulled all images of the pod.
    fn is_checked(&self, planned: &PlannedService) -> bool {
        let output = self.volume().marks(&planned.container).join(layout::OUTPUT_MARK);
        self.start_count(planned) > 0
            && (planned.service.ready.is_none() || output.symlink_metadata().is_ok())
    }

    async fn why_not_ready(&self, name: &str, planned: &PlannedService) -> Option<String> {
        if self.start_count(planned) <= self.known_ends(name) {
            return Some("its container does not run".to_owned());
        }
        if planned.service.ready.is_some() {
            let printed = self.mark(planned, layout::OUTPUT_MARK).trim().to_owned();
            return match self.mark(planned, layout::CODE_MARK).trim().parse::<u8>() {
                Ok(0) => None,
                Ok(code) if printed.is_empty() => Some(format!("`ready` ended with exit code {code}")),
                Ok(code) => Some(format!("`ready` ended with exit code {code}: {printed}")),
                Err(_) => Some("its first check has not ended".to_owned()),
            };
        }
        let port = planned.service.port?;
        let is_open = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok()
            || TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.is_ok();
        (!is_open).then(|| format!("it does not listen on its port {port}"))
    }

    /// Explains why one of these services has ended since the last such error, or cannot start.
    pub(crate) async fn service_failure(&self, services: &Services) -> Option<TaskError> {
        for (name, planned) in self.0.plan.services.iter().filter(|(name, _)| services.contains_key(*name)) {
            if let Some(error) = self.failure_of(name, planned).await {
                return Some(error);
            }
        }
        None
    }

    async fn failure_of(&self, name: &str, planned: &PlannedService) -> Option<TaskError> {
        let (mut fault, starts) = (self.0.reports.fault(&planned.container).await, self.start_count(planned));
        if let Some(fault) =
            fault.as_ref().filter(|fault| fault.kind == FaultKind::Unavailable && starts == 0)
        {
            return Some(unavailable(&planned.service.image, fault));
        }
        let reported = fault.as_ref().map_or(0, |fault| fault.exits);
        let ends = reported.max(starts.saturating_sub(1));
        if ends <= self.known_ends(name) {
            return None;
        }
        if ends > reported {
            fault = self.0.reports.explain(&planned.container, ends).await;
        }
        self.0.known_ends.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), ends);
        Some(match fault {
            Some(fault) if fault.kind == FaultKind::OutOfMemory => out_of_memory(
                &format!("the service {name} ran out of memory and was killed"),
                planned.service.memory,
            ),
            Some(fault) => {
                TaskError::new(SERVICE_FAILED, format!("the service {name} has stopped: {}", fault.message))
            }
            None => TaskError::new(
                SERVICE_FAILED,
                format!("the service {name} has ended, and no report says why"),
            ),
        })
    }

    /// Logs how these services have last ended. Only the API server has the output of one that runs.
    pub(crate) async fn show_services(&self, ctx: &TaskCtx, services: &Services) {
        let redaction = Redaction::of_masks(ctx);
        for (name, planned) in self.0.plan.services.iter().filter(|(name, _)| services.contains_key(*name)) {
            let Some(fault) = self.0.reports.fault(&planned.container).await else { continue };
            for line in redaction.line(&fault.message, End::Open).lines() {
                ctx.log_in_turn(&LogStream::Stderr, format!("[{name}] {line}")).await;
            }
        }
    }

    fn known_ends(&self, name: &str) -> u32 {
        self.0.known_ends.lock().unwrap_or_else(PoisonError::into_inner).get(name).copied().unwrap_or(0)
    }

    fn start_count(&self, planned: &PlannedService) -> u32 {
        self.mark(planned, layout::STARTS_MARK).len().try_into().unwrap_or(u32::MAX)
    }

    /// The service can replace its marks with links or pipes, which count as empty.
    fn mark(&self, planned: &PlannedService, name: &str) -> String {
        read_plain(&self.volume().marks(&planned.container).join(name)).unwrap_or_default()
    }
}
