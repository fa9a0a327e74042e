//! Starts the services of a script on a network of their own, waits until they are ready, and shows their logs.

use std::collections::BTreeMap;
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use orc_client::wire::container::Service;
use orc_internal::redaction::End;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::OUT_OF_MEMORY;
use super::attempt::{Attempt, NewContainer, QUOTE_BYTES};
use super::init::{create_with_init, must_hide};
use super::options::{invalid, limits};
use super::script::memory_advice;
use crate::redaction::Redaction;
use crate::services::{LOG_BYTES, READY_TIMEOUT, exited, not_ready};

pub(super) type Services = BTreeMap<String, Service>;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// With `publishes`, the `port` of each service gets a free port on the machine's loopback interface.
pub(super) async fn start(
    attempt: &mut Attempt<'_>,
    services: &Services,
    publishes: bool,
) -> Result<(), TaskError> {
    let mut started = Vec::new();
    while started.len() < services.len() {
        let unstarted = services.iter().filter(|(name, _)| !started.contains(name));
        let (name, service) = unstarted
            .filter(|(_, service)| service.needs.iter().all(|need| started.contains(&need)))
            .min_by_key(|(_, service)| service.needs.len())
            .ok_or_else(|| {
                invalid("the `needs` of the services have a cycle or an unknown name".to_owned())
            })?;
        started.push(name);
        let config = attempt.image(&service.image, service.pull).await?;
        for need in &service.needs {
            wait_for(attempt, need, &services[need]).await?;
        }
        let argv = argv(service, &config);
        let env =
            service.env.iter().map(|(name, value)| (name.clone(), crate::text(value.clone()))).collect();
        let mut options = limits(service.memory, service.cpus);
        options.extend([format!("--network={}", attempt.name("network")), format!("--network-alias={name}")]);
        options.extend(["--log-driver=json-file".to_owned(), "--log-opt=max-size=10m".to_owned()]);
        options.extend(service.port.filter(|_| publishes).map(|port| format!("--publish=127.0.0.1::{port}")));
        let container = container_name(attempt, name);
        let new = NewContainer { name: &container, image: &service.image, options, env, argv };
        // The masked output of an earlier step can be an argument.
        if new.argv.iter().any(|word| must_hide(attempt, word)) {
            Box::pin(create_with_init(attempt, "exec", new)).await?;
        } else {
            attempt.create(new).await?;
        }
        attempt.start(&container, &format!("the service {name}")).await?;
    }
    Ok(())
}

fn argv(service: &Service, image: &Value) -> Vec<String> {
    let words = |field: &str| image[field].as_array().cloned().unwrap_or_default();
    let keeps_command = service.command.is_empty() && service.entrypoint.as_ref().is_none_or(Vec::is_empty);
    let command = if keeps_command { words("Cmd") } else { service.command.clone() };
    let entrypoint = service.entrypoint.clone().unwrap_or_else(|| words("Entrypoint"));
    entrypoint.into_iter().chain(command).map(crate::text).collect()
}

pub(super) async fn wait_until_ready(attempt: &Attempt<'_>, services: &Services) -> Result<(), TaskError> {
    let waits = services.iter().map(|(name, service)| wait_for(attempt, name, service));
    futures::future::try_join_all(waits).await.map(drop)
}

async fn wait_for(attempt: &Attempt<'_>, name: &str, service: &Service) -> Result<(), TaskError> {
    let limit = service.ready_timeout.map_or(READY_TIMEOUT, Duration::from);
    let mut last = "its first check has not ended".to_owned();
    let poll = async {
        while let Some(reason) = why_not_ready(attempt, name, service).await? {
            last = reason;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    timeout(limit, poll).await.unwrap_or_else(|_| Err(not_ready(name, limit, &last)))
}

/// Checks a service once. It is an error if the service has ended.
async fn why_not_ready(
    attempt: &Attempt<'_>,
    name: &str,
    service: &Service,
) -> Result<Option<String>, TaskError> {
    let container = container_name(attempt, name);
    let state = attempt.state(&container).await?;
    if let Some(error) = ended(name, service, &state) {
        return Err(error);
    }
    let Some(ready) = &service.ready else {
        let health = state["Health"]["Status"].as_str().filter(|health| !matches!(*health, "" | "healthy"));
        // Podman leaves health checks to timers of systemd, which a worker may not have.
        if health.is_some() && attempt.engine.is_podman {
            attempt.call(&["healthcheck", "run", &container], "").await?;
        }
        return Ok(health.map(|health| format!("the image's health check says `{health}`")));
    };
    // The command may contain a secret, so the shell reads it from its input.
    let input = format!("{{\n{ready}\n}} </dev/null >&2\n");
    let check = attempt.call(&["exec", "--interactive", &container, "/bin/sh", "-e"], &input).await?;
    Ok((check.exit_code() != 0).then(|| {
        let printed = check.stdout.quote(QUOTE_BYTES) + &check.stderr.quote(QUOTE_BYTES);
        let reason = format!("`ready` ended with exit code {}: {}", check.exit_code(), printed.trim());
        reason.trim_end_matches(": ").to_owned()
    }))
}

/// Explains why a service no longer runs.
pub(super) fn ended(name: &str, service: &Service, state: &Value) -> Option<TaskError> {
    if state["Running"] == true {
        None
    } else if state["OOMKilled"] == true {
        let advice = memory_advice(service.memory);
        Some(TaskError::new(
            OUT_OF_MEMORY,
            format!("the service {name} ran out of memory and was killed. {advice}"),
        ))
    } else {
        Some(exited(name, &state["ExitCode"]))
    }
}

/// Copies the end of each service's output to the attempt's log.
pub(super) async fn show_logs(attempt: &Attempt<'_>, services: &Services) {
    let redaction = Redaction::of_masks(attempt.ctx);
    for (name, service) in services {
        let container = container_name(attempt, name);
        let Ok(state) = attempt.state(&container).await else { continue };
        let Ok(logs) = attempt.call(&["logs", &container], "").await else { continue };
        let end = ended(name, service, &state).map(|error| error.message).unwrap_or_default();
        for text in [logs.stdout.quote(LOG_BYTES), logs.stderr.quote(LOG_BYTES), end] {
            let text = redaction.line(&text, End::Complete);
            for line in text.lines() {
                attempt.ctx.log_in_turn(&LogStream::Stderr, format!("[{name}] {line}")).await;
            }
        }
    }
}

pub(super) fn container_name(attempt: &Attempt<'_>, service: &str) -> String {
    attempt.name(&format!("service_{service}"))
}
