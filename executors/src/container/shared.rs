//! Services in containers that do not belong to the container of one script.

use std::collections::BTreeMap;
use std::time::Instant;

use orc_client::{TaskCtx, TaskError};

use super::attempt::{Attempt, QUOTE_BYTES};
use super::cleanup::Cleanup;
use super::services::{self, Services, container_name};
use super::{ContainerEngine, options};
use crate::place::Place;
use crate::process::Folder;

/// Dropping this value removes the containers in the background.
pub(crate) struct SharedServices {
    pub(crate) network: String,
    /// The published port of each service.
    pub(crate) ports: BTreeMap<String, u16>,
    services: Services,
    engine: ContainerEngine,
    cleanup: Cleanup,
    folder: Folder,
    ready_at: Instant,
}

impl SharedServices {
    /// Returns when all services are ready.
    pub(crate) async fn start(place: Place<'_>, services: &Services) -> Result<Self, TaskError> {
        options::check_names(services, None)?;
        let (engine, folder) = (place.workdir.isolation.engine()?, Folder::new()?);
        let mut attempt = Attempt::new(engine, place.ctx, &folder, place.setup.confined)?;
        let publishes = !place.setup.is_isolated();
        let started = async {
            attempt.create_network().await?;
            services::start(&mut attempt, services, publishes).await?;
            services::wait_until_ready(&attempt, services).await?;
            if publishes { published_ports(&attempt, services).await } else { Ok(BTreeMap::new()) }
        };
        match Box::pin(started).await {
            Ok(ports) => {
                let (network, cleanup) = (attempt.name("network"), attempt.cleanup);
                Ok(Self {
                    network,
                    ports,
                    services: services.clone(),
                    engine: engine.clone(),
                    cleanup,
                    folder,
                    ready_at: Instant::now(),
                })
            }
            Err(error) => {
                services::show_logs(&attempt, services).await;
                attempt.remove(Some(&error)).await.and(Err(error))
            }
        }
    }

    /// Explains why a service no longer runs.
    pub(crate) async fn failure(&self, ctx: &TaskCtx) -> Option<TaskError> {
        let attempt = Attempt::observer(&self.engine, ctx, &self.folder);
        for (name, service) in &self.services {
            let state = attempt.state(&container_name(&attempt, name)).await;
            if let Some(error) = state.map_or_else(Some, |state| services::ended(name, service, &state)) {
                return Some(crate::faults::of_engine(ctx, &self.engine, self.ready_at, error).await);
            }
        }
        None
    }

    pub(crate) async fn show_logs(&self, ctx: &TaskCtx) {
        services::show_logs(&Attempt::observer(&self.engine, ctx, &self.folder), &self.services).await;
    }

    pub(crate) async fn remove(self) {
        if !self.cleanup.run().await {
            tracing::warn!(
                network = self.network,
                "the containers of services stay until the worker's next start"
            );
        }
    }
}

async fn published_ports(
    attempt: &Attempt<'_>,
    services: &Services,
) -> Result<BTreeMap<String, u16>, TaskError> {
    let mut ports = BTreeMap::new();
    for (name, service) in services {
        let Some(port) = service.port else { continue };
        let answer =
            attempt.call(&["port", &container_name(attempt, name), &format!("{port}/tcp")], "").await?;
        let published =
            answer.stdout.untrimmed(usize::MAX).trim().rsplit(':').next().and_then(|port| port.parse().ok());
        let failed = || attempt.failed(&format!("publish the port of {name}"), &answer.quote(QUOTE_BYTES));
        ports.insert(name.clone(), published.ok_or_else(failed)?);
    }
    Ok(ports)
}
