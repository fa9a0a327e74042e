//! Starts and stops the services of one block or step together.

use std::collections::BTreeMap;
use std::sync::Arc;

use orc_client::wire::container::Service;
use orc_client::wire::{LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use orc_internal::redaction::End;
use serde::Deserialize;

use super::Links;
use super::ports::Port;
use super::process::{Process, ProcessSetup, Surroundings};
use crate::container::SharedServices;
use crate::place::Place;
use crate::pod::Pod;
use crate::redaction::Redaction;
use crate::sandbox::SandboxSetup;

/// An entry of `serviceGroups` in a step's setup.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct GroupSetup {
    /// The number of the block in its workflow. `None` for the services of a step.
    pub(super) block: Option<u32>,
    /// The run of the block, if the task is inside it.
    pub(super) run_id: Option<String>,
    /// The run of the block, if the attempt repeats one of its steps after its end.
    pub(super) ended_run_id: Option<String>,
    /// Whether no further step of that run is repeated.
    pub(super) is_last: bool,
    pub(super) sandbox: SandboxSetup,
    /// The variables that processes inherit from the workflow and its blocks.
    #[serde(deserialize_with = "crate::texts")]
    pub(super) env: BTreeMap<String, String>,
    containers: BTreeMap<String, Service>,
    processes: BTreeMap<String, ProcessSetup>,
}

/// Dropping this value stops the services in the background.
#[derive(Default)]
pub(super) struct Group {
    pub(super) links: Links,
    containers: Option<SharedServices>,
    /// These services outlast the group.
    in_pod: Option<(Pod, BTreeMap<String, Service>)>,
    processes: Vec<Process>,
}

impl Group {
    /// Returns when all services are ready. They can reach those of `outer`.
    pub(super) async fn start(
        place: Place<'_>,
        setup: &GroupSetup,
        outer: &Links,
    ) -> Result<Self, TaskError> {
        let names = Vec::from_iter(setup.containers.keys().chain(setup.processes.keys()).map(String::as_str));
        place.ctx.log_to(&LogStream::System, format!("Starting the services: {}", names.join(", ")));
        let mut group = Self::default();
        if let Some(pod) = &place.setup.pod {
            Box::pin(pod.await_services(place.ctx, &setup.containers)).await?;
            let ports =
                setup.containers.iter().filter_map(|(name, service)| Some((name.clone(), service.port?)));
            (group.links.ports, group.in_pod) =
                (ports.collect(), Some((pod.clone(), setup.containers.clone())));
        } else if !setup.containers.is_empty() {
            let containers = Box::pin(SharedServices::start(place, &setup.containers)).await?;
            (group.links.network, group.links.ports) =
                (Some(containers.network.clone()), containers.ports.clone());
            group.containers = Some(containers);
        }
        if let Err(error) = group.start_processes(place, setup, outer.clone()).await {
            group.show_logs(place.ctx).await;
            group.stop().await;
            return Err(error);
        }
        Ok(group)
    }

    async fn start_processes(
        &mut self,
        place: Place<'_>,
        setup: &GroupSetup,
        mut links: Links,
    ) -> Result<(), TaskError> {
        let mut waiting = Vec::new();
        for (name, service) in &setup.processes {
            let port = Port::reserve(place, name, service, &links).await?;
            self.links.ports.insert(name.clone(), port.number);
            self.links.sockets.extend(port.socket_folder().map(|folder| (port.number, folder.to_owned())));
            links.extend(&self.links);
            waiting.push((name, service, port));
        }
        let surroundings = Arc::new(Surroundings::new(place, setup, links)?);
        while !waiting.is_empty() {
            let is_free =
                |service: &ProcessSetup| !waiting.iter().any(|(name, ..)| service.needs.contains(name));
            let next = waiting.iter().position(|(_, service, _)| is_free(service)).ok_or_else(|| {
                TaskError::permanent(codes::INVALID_PAYLOAD, "the `needs` of the services have a cycle")
            })?;
            let (name, service, port) = waiting.remove(next);
            let process = Process::start(&surroundings, name, service, port);
            let ready = process.wait_until_ready(&surroundings, service).await;
            self.processes.push(process);
            ready?;
        }
        Ok(())
    }

    /// Explains why a service no longer runs.
    pub(super) async fn failure(&self, ctx: &TaskCtx) -> Option<TaskError> {
        match (self.processes.iter().find_map(Process::failure), &self.in_pod) {
            (Some(error), _) => Some(error),
            (None, Some((pod, services))) => Box::pin(pod.service_failure(ctx, services)).await,
            (None, None) => Box::pin(self.containers.as_ref()?.failure(ctx)).await,
        }
    }

    pub(super) async fn show_logs(&self, ctx: &TaskCtx) {
        if let Some(containers) = &self.containers {
            Box::pin(containers.show_logs(ctx)).await;
        }
        if let Some((pod, services)) = &self.in_pod {
            Box::pin(pod.show_services(ctx, services)).await;
        }
        let redaction = Redaction::of_masks(ctx);
        for line in self.processes.iter().flat_map(Process::last_lines).collect::<Vec<_>>() {
            ctx.log_in_turn(&LogStream::Stderr, redaction.line(&line, End::Complete)).await;
        }
    }

    pub(super) async fn stop(self) {
        futures::future::join_all(self.processes.into_iter().map(Process::stop)).await;
        if let Some(containers) = self.containers {
            containers.remove().await;
        }
    }
}
