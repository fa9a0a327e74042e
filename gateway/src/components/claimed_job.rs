//! Describes the job of a claim to its pool: the containers that its steps will need, and the credential of its worker.

use std::sync::Arc;

use orc_api::{container::Service, pools::ClaimedJob};
use orc_domain::{Component, State, StepKind, Task};
use orc_workflow::expression::{Foreseen, ForeseenService, RunAncestry, containers_of_task, foresee};
use serde::de::DeserializeOwned;

use crate::{Gateway, http::problem::Refusal};

impl Gateway {
    /// Returns `None` if the job has ended meanwhile.
    pub(super) async fn claimed_job(&self, worker: &Arc<Component>) -> Result<Option<ClaimedJob>, Refusal> {
        let own = worker.clone();
        let read = move |state: &State| {
            let task = state.claimed_tasks(&own).next()?;
            Some((task.clone(), state.steps_of_job(task)))
        };
        let Some(((task, steps), claim)) = self.cluster.inspect(read).await?.zip(worker.claim.as_ref())
        else {
            return Ok(None);
        };
        let mut job = ClaimedJob::default();
        (job.task_id, job.credential) = (task.id.to_string(), self.claim_credential(claim.id));
        let Some((run, place)) = task.id.step() else {
            job.has_plain_script = true;
            return Ok(Some(job));
        };
        let Some(family) = self.family_of(run) else { return Ok(None) };
        let run = &family.runs[0];
        let StepKind::Task { config, .. } = &family.definition.block(run.block)[usize::from(place)].kind
        else {
            return Ok(None);
        };
        job.is_confined = run.origin.repository_file().is_some_and(|git| {
            git.is_fork() || (git.tests_agent_commit && git.event == orc_domain::GitEvent::PullRequest)
        });
        for step in [containers_of_task(config, &task.payload, run)]
            .into_iter()
            .chain(foresee(&family, place, &steps))
        {
            self.add_containers(&mut job, &task, step).await;
        }
        Ok(Some(job))
    }

    fn family_of(&self, run: orc_domain::RunId) -> Option<RunAncestry> {
        let links = self.links.clone();
        let url = Arc::new(move |run: orc_domain::RunId| links.run(&run.to_string()));
        // A state key may change before a step begins, so none is read.
        let key = Arc::new(|_: &str| None);
        RunAncestry::of(&run, |run| self.cluster.run(run), |id| self.cluster.definition(id), key, url)
    }

    async fn add_containers(&self, job: &mut ClaimedJob, task: &Task, step: Foreseen) {
        job.has_plain_script |= step.has_plain_script;
        let container = step.container.and_then(|container| serde_json::from_value(container).ok());
        job.containers.extend(container.filter(|container| !job.containers.contains(container)));
        for foreseen in step.services {
            let reason = match (self.service_of(task, &foreseen).await, job.services.get(&foreseen.name)) {
                (Ok(service), Some(known)) if *known != service => {
                    "the job has two different services with this name: rename one".to_owned()
                }
                (Ok(service), _) => {
                    job.services.insert(foreseen.name, service);
                    continue;
                }
                (Err(reason), _) => reason,
            };
            job.omitted_services.insert(foreseen.name, reason);
        }
    }

    async fn service_of(&self, task: &Task, service: &ForeseenService) -> Result<Service, String> {
        let unknown =
            "it depends on a value that is not known when the job begins, such as the result of a step";
        let filled = service.filled.as_ref().ok_or(unknown)?;
        let Some(run) = &service.run else {
            let early = "it uses a secret, and would have started with the job, before a condition or a person had allowed its step";
            return if service.written.as_str().contains("secrets.") {
                Err(early.to_owned())
            } else {
                parse(filled)
            };
        };
        let with_secrets = self.secrets.fill(task, run, &service.written, filled).await;
        parse(
            with_secrets
                .map_err(|failure| failure.message.to_string())?
                .as_ref()
                .map_or(filled, |(own, _)| own),
        )
    }
}

/// The error of the parser could quote a secret.
fn parse<T: DeserializeOwned>(json: &orc_domain::Json) -> Result<T, String> {
    serde_json::from_str(json.as_str())
        .map_err(|_| "an expression gives one of its fields the wrong type".to_owned())
}
