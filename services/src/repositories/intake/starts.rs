//! Starts a run for each workflow file that matches a delivery.

use std::sync::Arc;

use orc_actors::plan::{PlanError, request::RunRequest};
use orc_api::git_host::HostError;
use orc_domain::{
    CreateRun, Failure, GitEvent, GitOrigin, IntakeCommand, Json, Limited, PendingDelivery, RefChange,
    Rejection, StartedBy, TITLE_LABEL, Text,
};
use orc_workflow::definition::{
    Compiled, Compiler,
    repository::{FOLDER, Git},
};
use serde_json::{Value, json};

use super::{files::WorkflowFile, resolve::Commit, turn::Turn};
use crate::repositories::RepositoryError;

/// The definition of a run whose file cannot start. A retry of that run fails, too.
const UNUSABLE: &str = "
name: Unusable workflow file
steps:
  - id: start
    stop: { as: failed, reason: 'the workflow file could not start: correct it, or use `orc repo run`' }
";
const MESSAGE_BYTES_MAX: usize = 4_096;

impl Turn<'_> {
    /// Returns the reason why files got no run. All calls to the host precede the first start.
    pub(super) async fn start_files(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
    ) -> Result<Option<Text>, RepositoryError> {
        if commit.git.branch.as_ref().is_some_and(|name| name.starts_with(GitOrigin::AGENT_BRANCHES)) {
            return Ok(Some("the branch of an agent runs only as a pull request".into()));
        }
        if commit.git.is_approval_run {
            return self.ask_for_approval(pending, commit).await;
        }
        let files = match self.workflow_files(&commit.git.sha).await {
            Err(HostError::Invalid(message)) => {
                let git = GitOrigin { path: FOLDER.into(), ..commit.git.clone() };
                self.start_failed(pending, &git, "INVALID_DEFINITION", &message).await?;
                return Ok(None);
            }
            files => files?,
        };
        let git = visible(&commit.git);
        let (mut selected, mut reasons, mut changes) = (Vec::new(), Vec::new(), None);
        for file in files.iter() {
            match (&file.compiled, pending.change.schedule()) {
                _ if pending.file.as_ref() == Some(&file.path) => {}
                _ if pending.file.is_some() => continue,
                (_, Some(key)) if key.path != file.path => continue,
                (Ok(compiled), Some(key))
                    if compiled.triggers.cron.iter().all(|cron| *cron.id != *key.trigger) =>
                {
                    continue;
                }
                (Err(_), _) | (Ok(_), Some(_)) => {}
                (Ok(compiled), None) => {
                    let Some(trigger) = compiled.triggers.of_change(&git) else {
                        reasons.push(format!("{}: no trigger matches", file.path));
                        continue;
                    };
                    if trigger.has_paths() && changes.is_none() && pending.change != RefChange::Requested {
                        changes = Some(self.changes(commit).await?);
                    }
                    if changes.as_ref().is_some_and(|changes| changes.skips(file)) {
                        reasons.push(self.mark_skipped(&commit.git, &file.path).await?);
                        continue;
                    }
                }
            }
            selected.push(file);
        }
        if selected.is_empty() && reasons.is_empty() {
            let wanted = pending.file.as_deref().unwrap_or("for this event in .orc/");
            reasons.push(format!("the commit has no workflow file {wanted}"));
        }
        for file in selected {
            self.start(
                pending,
                &GitOrigin { path: file.path.clone(), ..commit.git.clone() },
                file,
                &Value::Null,
            )
            .await?;
        }
        Ok((!reasons.is_empty()).then(|| reasons.join("; ").into()))
    }

    /// A file that cannot start gets a failed run, so that its commit is red. `cause` describes an issue or a failure.
    pub(super) async fn start(
        &mut self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        file: &WorkflowFile,
        cause: &Value,
    ) -> Result<(), RepositoryError> {
        let start =
            |create| IntakeCommand::Start { delivery: pending.delivery.id.clone(), create, failure: None };
        let (code, message) =
            match file.compiled.as_ref().map(|compiled| plan(compiled, git, &pending.change, cause)) {
                Err(errors) => ("INVALID_DEFINITION", errors.render(&file.path)),
                Ok(Err(error)) => ("INVALID_DEFINITION", format!("{}: {error}", file.path)),
                Ok(Ok(create)) => match self.send(start(create)).await {
                    Err(RepositoryError::Rejected(rejection))
                        if !matches!(rejection, Rejection::LimitExceeded { what: Limited::Runs, .. }) =>
                    {
                        ("START_REFUSED", format!("{}: {rejection}", file.path))
                    }
                    sent => return sent,
                },
            };
        self.start_failed(pending, git, code, &message).await
    }

    async fn start_failed(
        &mut self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        code: &str,
        message: &str,
    ) -> Result<(), RepositoryError> {
        let failure =
            Failure::new(code, message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].trim_end());
        let compiled =
            Compiler::new(&self.service.cluster.config()).text(UNUSABLE).expect("the text is valid");
        let mut create = plan(&compiled, git, &pending.change, &Value::Null)
            .expect("the workflow has no inputs and no group");
        create.labels = visible(git).labels();
        self.send(IntakeCommand::Start {
            delivery: pending.delivery.id.clone(),
            create,
            failure: Some(failure),
        })
        .await
    }
}

fn plan(
    compiled: &Compiled,
    git: &GitOrigin,
    change: &RefChange,
    cause: &Value,
) -> Result<Box<CreateRun>, PlanError> {
    let mut request = RunRequest { trigger: Some(visible(git).trigger()), ..RunRequest::default() };
    if let RefChange::Due { schedule, occurrence, .. } = change {
        let trigger = json!({
            "type": "cron", "schedule": &*schedule.trigger, "scheduledAt": occurrence.instant.0, "manual": false,
            "event": git.event.name(), "git": visible(git).to_value(),
        });
        let cron = compiled.triggers.cron.iter().find(|cron| *cron.id == *schedule.trigger);
        request.inputs = cron.map_or(Ok(Value::Null), |cron| serde_json::from_str(cron.given.as_str()))?;
        request.trigger = Some(Json::from(trigger.to_string()));
        request.by = schedule.trigger.parse().map(StartedBy::Schedule).unwrap_or_default();
    } else if *change != RefChange::Requested {
        request.by = StartedBy::Webhook(git.repo.clone());
    }
    if !cause.is_null() {
        let mut trigger = json!({"type": "git", "event": git.event.name(), "git": visible(git).to_value()});
        trigger[git.event.name()] = cause.clone();
        request.trigger = Some(Json::from(trigger.to_string()));
    }
    let mut create = request.create(compiled, &compiled.definition)?;
    if let (GitEvent::Issue(number), Some(title)) = (git.event, cause["title"].as_str()) {
        // The issue replaces the commit in the default title.
        if create.labels.get(TITLE_LABEL) == visible(git).labels().get(TITLE_LABEL) {
            let titled = Git { message: format!("#{number} {title}"), ..Git::default() };
            create.labels.extend(titled.labels().remove_entry(TITLE_LABEL));
        }
        create.labels.entry("issue".into()).or_insert_with(|| number.to_string().into());
    }
    (create.body, create.origin.git) = (Some(compiled.definition.clone()), Some(Arc::new(git.clone())));
    Ok(Box::new(create))
}

/// The commit as expressions see it.
pub(super) fn visible(git: &GitOrigin) -> Git {
    let owned = |text: &Option<Text>| text.as_deref().map(str::to_owned);
    Git {
        repo: git.repo.to_string(),
        event: git.event.name().to_owned(),
        sha: git.sha.to_string(),
        branch: owned(&git.branch),
        tag: owned(&git.tag),
        pr: git.pr,
        base: owned(&git.base),
        author: git.author.to_string(),
        message: git.message.to_string(),
        fork: git.is_fork(),
    }
}
