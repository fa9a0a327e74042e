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
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::script::{Wait, out_of_memory};
use super::{NOT_IN_POD, Pod};
use crate::output::read_plain;
use crate::redaction::Redaction;
use crate::services::{READY_TIMEOUT, SERVICE_FAILED};

type Services = BTreeMap<String, Service>;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How much of the output of `ready` an error message quotes.
const QUOTE_BYTES: usize = 1024;

/// The ends of a service that have already failed a step.
#[derive(Clone, Copy, Default)]
pub(super) struct KnownEnds {
    count: u32,
    /// How many of these starts have left a mark. A container can end before its hook runs.
    marks: u32,
}

impl Pod {
    /// Returns when all these services are ready.
    pub(crate) async fn await_services(&self, ctx: &TaskCtx, services: &Services) -> Result<(), TaskError> {
        let mut waits = Vec::new();
        for (name, service) in services {
            let planned = self.planned(ctx, name, service)?;
            waits.push(async move {
                self.await_start_of_needs(ctx, name, planned, services).await;
                self.await_service(ctx, name, planned).await?;
                Box::pin(self.check_service_image(ctx, name, planned)).await
            });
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
        let secrets =
            Vec::from_iter(ctx.secrets().into_iter().flat_map(|all| all.iter().map(|(_, value)| value)));
        let is_meant = |planned: &&PlannedService| {
            planned.service == *service
                || (!self.0.plan.omitted_services.contains_key(name)
                    && differs_only_in(&secrets, &json!(planned.service), &json!(service)))
        };
        let planned = self.0.plan.services.get(name).filter(is_meant).ok_or_else(|| {
            let unknown = "these settings were not known when the job began, or another service has its name";
            let reason = self.0.plan.omitted_services.get(name).map_or(unknown, String::as_str);
            let message = format!(
                "the job's pod lacks the service {name}: {reason}. All services start with the pod, so give each its own \
                 name and settings that need no step's result, or give the step a `workspace` of its own"
            );
            TaskError::permanent(NOT_IN_POD, message)
        })?;
        if planned.service != *service {
            let warning = format!(
                "Warning: the service {name} has started with the pod, and has the earlier value of a secret that has \
                 changed. For a new start, give this step a `workspace` of its own"
            );
            ctx.log_to(&LogStream::System, warning);
        }
        Ok(planned)
    }

    /// The kubelet starts a service even while it cannot pull the image of a needed one, so its ends until then do not
    /// count. The wait for the needed service has the time limit.
    async fn await_start_of_needs(
        &self,
        ctx: &TaskCtx,
        name: &str,
        planned: &PlannedService,
        awaited: &Services,
    ) {
        let needs = || planned.service.needs.iter().filter(|need| awaited.contains_key(*need));
        while needs()
            .filter_map(|need| self.0.plan.services.get(need))
            .any(|need| self.start_count(need) == 0)
        {
            self.failure_of(ctx, name, planned).await;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn await_service(
        &self,
        ctx: &TaskCtx,
        name: &str,
        planned: &PlannedService,
    ) -> Result<(), TaskError> {
        let limit = planned.service.ready_timeout.map_or(READY_TIMEOUT, Duration::from);
        let (mut wait, mut deadline) = (Wait::new(format!("the service {name}")), None);
        loop {
            if let Some(error) = self.failure_of(ctx, name, planned).await {
                return Err(error);
            }
            let Some(reason) = self.why_not_ready(name, planned).await else { break };
            if !self.is_checked(planned) && self.known_ends(name).count == 0 {
                let fault = self.0.reports.fault(&planned.container).await;
                wait.note(
                    ctx,
                    &planned.service.image,
                    fault.filter(|_| self.start_count(planned) == 0).as_ref(),
                )?;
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
        if self.start_count(planned) <= self.known_ends(name).marks {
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

    /// Explains why one of these services has ended since the last such error.
    pub(crate) async fn service_failure(&self, ctx: &TaskCtx, services: &Services) -> Option<TaskError> {
        for (name, planned) in self.0.plan.services.iter().filter(|(name, _)| services.contains_key(*name)) {
            if let Some(error) = self.failure_of(ctx, name, planned).await {
                return Some(error);
            }
        }
        None
    }

    async fn failure_of(&self, ctx: &TaskCtx, name: &str, planned: &PlannedService) -> Option<TaskError> {
        let (mut fault, marks) = (self.0.reports.fault(&planned.container).await, self.start_count(planned));
        let (known, reported) = (self.known_ends(name), fault.as_ref().map_or(0, |fault| fault.exits));
        // Each new mark except the last is that of a start that has ended.
        let count =
            reported.max(known.count.saturating_add(marks.saturating_sub(known.marks.saturating_add(1))));
        if count == known.count {
            // The kubelet shows a container as running only after its hook, so the last mark is that of this start.
            if reported == count && fault.is_some_and(|fault| fault.kind == FaultKind::Restarted) {
                self.remember(name, KnownEnds { count, marks: known.marks.min(marks.saturating_sub(1)) });
            }
            return None;
        }
        if count > reported {
            fault = self.0.reports.explain(&planned.container, count).await;
        }
        self.remember(
            name,
            KnownEnds { count, marks: marks.min(known.marks.saturating_add(count - known.count)) },
        );
        Some(match fault {
            Some(fault) if fault.kind == FaultKind::Lost => {
                self.give_up(ctx, &format!("the service {name} has stopped: {}", fault.message)).await
            }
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

    fn known_ends(&self, name: &str) -> KnownEnds {
        self.0
            .known_ends
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(name)
            .copied()
            .unwrap_or_default()
    }

    fn remember(&self, name: &str, ends: KnownEnds) {
        self.0.known_ends.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), ends);
    }

    fn start_count(&self, planned: &PlannedService) -> u32 {
        self.mark(planned, layout::STARTS_MARK).len().try_into().unwrap_or(u32::MAX)
    }

    /// The service can replace its marks with links or pipes, which count as empty.
    fn mark(&self, planned: &PlannedService, name: &str) -> String {
        read_plain(&self.volume().marks(&planned.container).join(name)).unwrap_or_default()
    }
}

/// Whether `current` is `planned` with other values of `secrets`. Any other difference makes it another service.
pub(super) fn differs_only_in(secrets: &[&str], planned: &Value, current: &Value) -> bool {
    match (planned, current) {
        (Value::Object(planned), Value::Object(current)) => {
            planned.keys().eq(current.keys())
                && planned.values().zip(current.values()).all(|(old, new)| differs_only_in(secrets, old, new))
        }
        (Value::Array(planned), Value::Array(current)) => {
            planned.len() == current.len()
                && planned.iter().zip(current).all(|(old, new)| differs_only_in(secrets, old, new))
        }
        (Value::String(planned), Value::String(current)) if planned != current => {
            let secrets = || secrets.iter().filter(|secret| !secret.is_empty());
            let first = secrets().filter_map(|secret| current.find(secret)).min();
            let last = secrets().filter_map(|secret| Some(current.rfind(secret)? + secret.len())).max();
            first.zip(last).is_some_and(|(first, last)| {
                planned.strip_prefix(&current[..first]).is_some_and(|rest| rest.ends_with(&current[last..]))
            })
        }
        _ => planned == current,
    }
}
