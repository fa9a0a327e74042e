//! Checks on GitHub, which only a GitHub App can write.

use std::path::Path;

use orc_internal::commit_status::{Phase, Shown, Status, one_line};
use reqwest::Method;
use serde_json::{Value, json};

use super::{
    app::{App, Installation},
    repository_url,
    summary::summary,
};
use crate::{
    Error,
    git_hosts::{
        host::{Api, Failure, Host},
        selection::Target,
    },
};

const TITLE_LENGTH_MAX: usize = 140;

pub(in crate::git_hosts) struct Checks {
    api: Api,
    app: App,
}

impl Host for Checks {
    fn api(&self) -> &Api {
        &self.api
    }

    async fn verify(&self) -> Result<(), Failure> {
        self.app.verify(&self.api).await
    }

    async fn show(&self, target: &Target, status: &Status, shown: Option<Shown>) -> Result<Shown, Failure> {
        let summary = summary(status);
        let wanted = Shown::new(status, &summary);
        let open = match shown {
            Some(shown) if shown.digest == wanted.digest => return Ok(shown),
            shown => shown.filter(|shown| !shown.phase.is_final()).and_then(|shown| shown.check),
        };
        let installation = self.app.installation(&self.api, &target.commit.repository).await?;
        let written = self.write(&installation, target, open, body(target, status, &summary)).await;
        if let Err(Failure::Denied { .. }) = written {
            // The token may be revoked, or older than a change of the installation.
            self.app.forget(&installation);
        }
        Ok(Shown { check: written?["id"].as_u64(), ..wanted })
    }
}

impl Checks {
    pub(in crate::git_hosts) fn new(api: Api, id: u64, key_file: Option<&Path>) -> Result<Checks, Error> {
        Ok(Checks { api, app: App::new(id, key_file)? })
    }

    async fn write(
        &self,
        installation: &Installation,
        target: &Target,
        open: Option<u64>,
        mut body: Value,
    ) -> Result<Value, Failure> {
        let existing = match open {
            Some(id) => Some(id),
            None => self.find(installation, target, &body["external_id"]).await?,
        };
        let url = |path: &[&str]| repository_url(&self.api, &target.commit.repository, path);
        let (method, url) = match existing {
            Some(id) => (Method::PATCH, url(&["check-runs", &id.to_string()])),
            None => {
                body["head_sha"] = json!(target.commit.sha);
                (Method::POST, url(&["check-runs"]))
            }
        };
        let request = self.api.request(method, url, installation.token()).json(&body);
        self.api.send(&installation.owner, request).await
    }

    /// Finds the check to update: an open one, which would otherwise stay open, or the run's own.
    /// A completed check of another run cannot be reopened. A new check with the same name replaces it.
    async fn find(
        &self,
        installation: &Installation,
        target: &Target,
        run_id: &Value,
    ) -> Result<Option<u64>, Failure> {
        let commit = &target.commit;
        let mut url = repository_url(&self.api, &commit.repository, &["commits", &commit.sha, "check-runs"]);
        url.query_pairs_mut()
            .append_pair("check_name", &target.context)
            .append_pair("app_id", &self.app.id.to_string())
            .append_pair("filter", "latest");
        let request = self.api.request(Method::GET, url, installation.token());
        let found = self.api.send(&installation.owner, request).await?;
        let mut checks = found["check_runs"].as_array().into_iter().flatten();
        let check = checks.find(|check| check["status"] != "completed" || check["external_id"] == *run_id);
        Ok(check.and_then(|check| check["id"].as_u64()))
    }
}

fn body(target: &Target, status: &Status, summary: &str) -> Value {
    let (state, conclusion) = match status.phase {
        Phase::Queued => ("queued", None),
        // The state `waiting` is reserved for GitHub Actions.
        Phase::Running | Phase::AwaitingApproval => ("in_progress", None),
        Phase::Completed => ("completed", Some("success")),
        Phase::Gated => ("completed", Some("neutral")),
        Phase::Failed | Phase::Deleted => ("completed", Some("failure")),
        Phase::Cancelled => ("completed", Some("cancelled")),
        Phase::TimedOut => ("completed", Some("timed_out")),
    };
    let output = json!({"title": one_line(&status.description, TITLE_LENGTH_MAX), "summary": summary});
    let mut body =
        json!({"name": target.context, "external_id": status.run_id, "status": state, "output": output});
    let run = status.report.as_ref().map(|report| &report.run);
    let optional = [
        ("conclusion", conclusion.map(str::to_owned)),
        ("details_url", status.url().map(str::to_owned)),
        ("started_at", run.and_then(|run| run.started_at).map(|time| time.to_string())),
        ("completed_at", run.and_then(|run| run.ended_at).map(|time| time.to_string())),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            body[name] = json!(value);
        }
    }
    body
}
