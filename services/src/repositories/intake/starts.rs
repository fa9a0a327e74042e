//! Starts a run for each workflow file that matches a delivery.

use std::sync::Arc;

use orc_actors::plan::{PlanError, request::RunRequest};
use orc_domain::{
    CreateRun, Failure, Feature, GitEvent, GitOrigin, IntakeCommand, Json, Limited, Mark, PendingDelivery,
    RefChange, Rejection, RepositoryRejection, RuleChange, StartedBy, TITLE_LABEL, Text,
};
use orc_internal::git_host::HostError;
use orc_workflow::definition::{
    Compiled, Compiler,
    repository::{FOLDER, Git},
};
use serde_json::{Value, json};

use super::{
    files::WorkflowFile,
    forks::ends_approval,
    resolve::Commit,
    select::{Selection, queued_pull_request},
    turn::Turn,
};
use crate::repositories::{RepositoryError, inputs};

/// The definition of a run whose file cannot start. A retry of that run fails, too.
const UNUSABLE: &str = "
name: Unusable workflow file
steps:
  - id: start
    stop: { as: failed, reason: 'the workflow file could not start: correct it, or use `orc repo run`' }
";
const MESSAGE_BYTES_MAX: usize = 4_096;

/// The parts of a run's `trigger` that its origin does not store.
#[derive(Clone, Default)]
pub(super) struct Details {
    /// Describes an issue, a failure or a comment.
    pub(super) cause: Value,
    pub(super) head: Option<String>,
    pub(super) before: Option<String>,
    pub(super) changed: Option<Vec<String>>,
    /// Replaces the priority of the file.
    pub(super) priority: Option<orc_domain::Priority>,
}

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
        if commit.skips_ci && queued_pull_request(&self.repository, &commit.git).is_none() {
            return Ok(Some("the commit's message asks for no run".into()));
        }
        if commit.git.is_approval_run {
            return self.ask_for_approval(pending, commit).await;
        }
        let files = if commit.is_of_agent {
            self.files_for_agent(&commit.git).await
        } else {
            self.workflow_files(&commit.git.sha).await.map_err(RepositoryError::from)
        };
        let files = match files {
            Err(RepositoryError::Host(HostError::Invalid(message))) => {
                let git = GitOrigin { path: FOLDER.into(), ..commit.git.clone() };
                self.start_failed(pending, &git, "INVALID_DEFINITION", &message).await?;
                return Ok(None);
            }
            files => files?,
        };
        let tests_merge =
            commit.git.target.is_some() && !commit.is_of_agent && files.iter().any(WorkflowFile::merges);
        let changes = if tests_merge { Some(self.changes(commit).await?) } else { None };
        let files = match &changes {
            Some(changes) => self.files_of_merge(&commit.git, changes, &files).await?,
            None => files,
        };
        // The ref may have moved since the request was checked.
        if let Err(error) = inputs::check(&files, pending) {
            return Ok(Some(error.to_string().into()));
        }
        let Selection { mut starts, mut marks, mut reasons, changes } =
            self.select(pending, commit, &files, changes).await?;
        if pending.covers_all_files() {
            let missing = self.missing_files(pending, commit, &files, changes).await?;
            marks.extend(missing.into_iter().map(|path| (path, Mark::MissingFile)));
        }
        if starts.is_empty() && reasons.is_empty() && marks.is_empty() {
            let wanted = pending.file.as_deref().unwrap_or("for this event in .orc/");
            reasons.push(format!("the commit has no workflow file {wanted}"));
        }
        for (file, git, _) in &mut starts {
            if commit.is_of_agent {
                git.needs_approval = file.has_open_network();
                git.tests_agent_commit = !git.needs_approval
                    && self.service.cluster.rules().has(RuleChange::AgentWorkersTestCommits);
            }
            if self.may_repeat_work(pending, git, file).await? {
                (git.needs_approval, git.may_repeat_work) = (true, true);
            }
        }
        for (file, git, details) in starts {
            self.start(pending, &git, file, &details).await?;
        }
        // "Skipped" comes last, so that the commit is never green before its other files have a status.
        marks.sort_by_key(|(_, mark)| *mark == Mark::Skipped);
        for (path, mark) in marks {
            if mark == Mark::Skipped {
                let mark = if ends_approval(&commit.git) { Mark::SkippedAfterApproval } else { mark };
                reasons.push(self.mark_skipped(&commit.git, &path, mark).await?);
            } else {
                self.mark(&commit.git, &path, mark).await?;
                reasons.push(format!(
                    "{path}: only the target branch has or had this check, so update the branch"
                ));
            }
        }
        Ok((!reasons.is_empty()).then(|| reasons.join("; ").into()))
    }

    /// A file that cannot start gets a failed run, so that its commit is red.
    pub(super) async fn start(
        &mut self,
        pending: &PendingDelivery,
        git: &GitOrigin,
        file: &WorkflowFile,
        details: &Details,
    ) -> Result<(), RepositoryError> {
        let has_submodules =
            self.service.cluster.rules() >= Feature::SUBMODULE_GRANTS.rules_min && file.has_submodules();
        let git = &GitOrigin { has_submodules, ..git.clone() };
        let lost_work = self.lost_work(pending, git, file);
        let start = |mut create: Box<CreateRun>| {
            create.lost_work = lost_work;
            IntakeCommand::Start { delivery: pending.delivery.id.clone(), create, failure: None }
        };
        let (code, message) =
            match file.compiled.as_ref().map(|compiled| plan(compiled, git, pending, details)) {
                Err(errors) => ("INVALID_DEFINITION", errors.render(&file.path)),
                Ok(Err(error)) => ("INVALID_DEFINITION", format!("{}: {error}", file.path)),
                Ok(Ok(create)) => match self.send(start(create)).await {
                    Err(RepositoryError::Rejected(rejection))
                        if !matches!(
                            rejection,
                            Rejection::LimitExceeded { what: Limited::Runs, .. }
                                | Rejection::Repository(RepositoryRejection::AtLimit(_))
                        ) =>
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
        let mut create =
            plan(&compiled, git, &PendingDelivery { inputs: None, ..pending.clone() }, &Details::default())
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
    pending: &PendingDelivery,
    details: &Details,
) -> Result<Box<CreateRun>, PlanError> {
    let (change, Details { cause, head, before, changed, priority }) = (&pending.change, details.clone());
    let shown = Git { head, before, changed, ..visible(git) };
    let trigger = Some(shown.trigger());
    let inputs = inputs::typed(compiled, pending.inputs.as_ref())?;
    let mut request = RunRequest { inputs, trigger, priority, ..RunRequest::default() };
    if let RefChange::Due { schedule, occurrence, .. } = change {
        let trigger = json!({
            "type": "cron", "schedule": &*schedule.trigger, "scheduledAt": occurrence.instant.0, "manual": false,
            "event": git.event.name(), "git": visible(git).to_value(),
        });
        let cron = compiled.triggers.cron.iter().find(|cron| *cron.id == *schedule.trigger);
        request.inputs =
            cron.map_or(Ok(Value::Null), |cron| orc_internal::json_text::parse_stored(cron.given.as_str()))?;
        request.trigger = Some(Json::from(trigger.to_string()));
        request.by = schedule.trigger.parse().map(StartedBy::Schedule).unwrap_or_default();
    } else if *change != RefChange::Requested {
        request.by = StartedBy::Webhook(git.repo.clone());
    }
    if !cause.is_null() {
        let mut trigger = json!({"type": "git", "event": git.event.name(), "git": shown.to_value()});
        trigger[git.event.name()] = cause.clone();
        request.trigger = Some(Json::from(trigger.to_string()));
    }
    let mut create = request.create(compiled, &compiled.definition)?;
    if let (GitEvent::Issue(number), Some(title)) = (git.event, cause["title"].as_str()) {
        // The issue replaces the commit in the default title.
        if create.labels.get(TITLE_LABEL) == visible(git).labels().get(TITLE_LABEL) {
            let titled = Git {
                message: format!("{} {title}", orc_domain::IssueId { team: git.team.clone(), number }),
                ..Git::default()
            };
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
        fork: git.is_shown_as_fork(),
        ..Git::default()
    }
}
