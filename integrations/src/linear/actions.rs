//! The actions: a write translates the names in its payload, changes one issue, and links it to the run.

use std::time::Duration;

use orc_internal::outside::{Backoff, times};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Bridge,
    api::Caller,
    failure::Failure,
    issues::{self, Creation, Issue},
    keys::{Filed, Key, Report},
    payloads::{Line, Lookup, NewComment, NewIssue, Update},
    runs::Run,
};
use crate::markdown;

/// For how long an attempt waits for Linear or for a new key. Longer outages are left to `retry`.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
/// The `assignee` that removes the current one.
const NO_ASSIGNEE: &str = "none";

pub(super) enum Action {
    Get(Lookup),
    Create(NewIssue),
    Update(Update),
    Comment(NewComment),
}

/// One attempt of a task, or one delivery of a message.
pub(super) struct Job<'a> {
    pub bridge: &'a Bridge,
    pub caller: Caller<'a>,
    /// Identifies the work across all its attempts. The ids of new issues and comments are derived from it.
    pub origin: &'a str,
    pub run: Option<Run>,
}

impl Job<'_> {
    /// Returns the output of the step.
    pub(super) async fn perform(&self, action: &Action) -> Result<Value, Failure> {
        let mut backoff = Backoff::up_to(times().pause_max);
        let (began, mut has_reloaded) = (Instant::now(), false);
        loop {
            let pause = backoff.next_pause();
            match self.perform_once(action).await {
                Err(failure)
                    if failure.stops_all_calls()
                        && began.elapsed() < OUTAGE_MAX
                        && self.caller.can_wait(pause) =>
                {
                    self.caller.log(&format!("repeating: {failure}"));
                    tokio::time::sleep(pause).await;
                }
                // A cached label or state may have been deleted, or replaced by one of the same name.
                Err(Failure::UnknownId(_)) if !has_reloaded => {
                    self.bridge.names.forget();
                    has_reloaded = true;
                }
                result => return result,
            }
        }
    }

    async fn perform_once(&self, action: &Action) -> Result<Value, Failure> {
        let changed = |issue| Filed { issue, created: false };
        let filed = match action {
            Action::Get(Lookup { issue: Line(id) }) => {
                return issues::describe(&self.caller, id).await?.ok_or_else(|| unknown(id));
            }
            Action::Create(new) => Some(self.create(new).await?),
            Action::Update(update) => self.update(update).await?.map(changed),
            Action::Comment(comment) => self.comment(comment).await?.map(changed),
        };
        let Some(Filed { issue, created }) = filed else {
            self.caller.log("the key has no open issue");
            return Ok(
                json!({ "id": null, "identifier": null, "url": null, "state": null, "created": false }),
            );
        };
        self.link_run(&issue).await?;
        let Issue { id, identifier, url, state, .. } = issue;
        self.caller.log(&format!("{} {identifier}: {url}", if created { "created" } else { "updated" }));
        Ok(json!({ "id": id, "identifier": identifier, "url": url, "state": state.name, "created": created }))
    }

    async fn create(&self, new: &NewIssue) -> Result<Filed, Failure> {
        let Some(Line(title)) = &new.title else {
            return Err(Failure::InvalidPayload("a new issue needs a `title`".to_owned()));
        };
        let team_id = self.team_id(new.team.as_deref()).await?;
        let input = without_nulls(json!({
            "teamId": team_id,
            "title": title,
            "description": new.description,
            "priority": new.priority.map(|priority| priority.0),
            "stateId": self.state_id(&team_id, new.state.as_deref()).await?,
            "labelIds": self.bridge.names.labels(&self.caller, &team_id, &new.labels).await?,
            "assigneeId": self.assignee_id(new.assignee.as_deref()).await?,
        }));
        if let Some(Line(key)) = &new.key {
            let description = new.description.as_deref().unwrap_or_default();
            let comment = format!("Reported again: {}\n\n{description}", markdown::code_span(title));
            let report = Report { origin: self.origin, input, comment };
            return Key { team_id: &team_id, name: key }.file(&self.caller, report).await;
        }
        let id = issues::derive_id(&["issue", self.origin]);
        let (Creation::New(issue) | Creation::Existing(issue)) =
            issues::create(&self.caller, id, input).await?;
        Ok(Filed { issue, created: true })
    }

    async fn update(&self, update: &Update) -> Result<Option<Issue>, Failure> {
        let mut target =
            self.target(update.issue.as_ref(), update.key.as_ref(), update.team.as_deref()).await?;
        // A new state may close the issue, and its key may then get another. The comment leads a repetition back.
        if let (Some(_), Some(state)) = (&update.key, &update.state) {
            let text = format!("A workflow requests the state {}.", markdown::code_span(state));
            target = self.comment_once(target, &text).await?;
        }
        let Some(issue) = target else { return Ok(None) };
        let (names, team_id) = (&self.bridge.names, &issue.team.id);
        // Only real changes are sent, so that a repeated update cannot be refused for its labels.
        let mut added = names.labels(&self.caller, team_id, &update.add_labels).await?;
        let mut unwanted = names.labels(&self.caller, team_id, &update.remove_labels).await?;
        unwanted.extend(names.displaced_labels(&self.caller, team_id, &added, &issue.label_ids).await?);
        added.retain(|label| !issue.label_ids.contains(label));
        let mut removed = issue.label_ids.clone();
        removed.retain(|label| unwanted.contains(label));
        let mut input = without_nulls(json!({
            "title": update.title.as_ref().map(|title| &title.0),
            "description": update.description,
            "priority": update.priority.map(|priority| priority.0),
            "stateId": self.state_id(team_id, update.state.as_deref()).await?,
            "addedLabelIds": (!added.is_empty()).then_some(added),
            "removedLabelIds": (!removed.is_empty()).then_some(removed),
        }));
        if update.assignee.is_some() {
            input["assigneeId"] = json!(self.assignee_id(update.assignee.as_deref()).await?);
        }
        if input == json!({}) {
            return Ok(Some(issue));
        }
        issues::update(&self.caller, issue.id, input).await.map(Some)
    }

    async fn comment(&self, new: &NewComment) -> Result<Option<Issue>, Failure> {
        if new.body.trim().is_empty() {
            return Err(Failure::InvalidPayload("the `body` of a comment must not be empty".to_owned()));
        }
        let target = self.target(new.issue.as_ref(), new.key.as_ref(), new.team.as_deref()).await?;
        self.comment_once(target, &new.body).await
    }

    /// Returns the issue that has the comment, which an earlier attempt may have chosen.
    async fn comment_once(&self, target: Option<Issue>, body: &str) -> Result<Option<Issue>, Failure> {
        match target {
            Some(issue) => issues::comment(&self.caller, self.origin, issue, body).await.map(Some),
            None => issues::commented_by(&self.caller, self.origin).await,
        }
    }

    /// Returns `None` for a key without an open issue.
    async fn target(
        &self,
        issue: Option<&Line>,
        key: Option<&Line>,
        team: Option<&str>,
    ) -> Result<Option<Issue>, Failure> {
        match (issue, key, team) {
            (Some(Line(id)), None, None) => {
                issues::find(&self.caller, id).await?.map(Some).ok_or_else(|| unknown(id))
            }
            (None, Some(Line(key)), team) => {
                Key { team_id: &self.team_id(team).await?, name: key }.open_issue(&self.caller).await
            }
            _ => Err(Failure::InvalidPayload(
                "write either `issue`, such as ENG-123, or `key` with an optional `team`".to_owned(),
            )),
        }
    }

    async fn team_id(&self, team: Option<&str>) -> Result<String, Failure> {
        let team = team.or(self.bridge.default_team.as_deref()).ok_or_else(|| {
            Failure::InvalidPayload("write a `team`, such as ENG, or start the bridge with --team".to_owned())
        })?;
        self.bridge.names.team(&self.caller, team).await
    }

    async fn state_id(&self, team_id: &str, state: Option<&str>) -> Result<Option<String>, Failure> {
        let Some(state) = state else { return Ok(None) };
        self.bridge.names.state(&self.caller, team_id, state).await.map(Some)
    }

    async fn assignee_id(&self, email: Option<&str>) -> Result<Option<String>, Failure> {
        let Some(email) = email.map(str::trim).filter(|email| !email.eq_ignore_ascii_case(NO_ASSIGNEE))
        else {
            return Ok(None);
        };
        self.bridge.names.user(&self.caller, email).await.map(Some)
    }

    /// A refused link does not fail the step, because the issue has already been changed.
    async fn link_run(&self, issue: &Issue) -> Result<(), Failure> {
        let Some(attachment) = self.run.as_ref().and_then(|run| run.attachment(issue.id)) else {
            return Ok(());
        };
        match issues::attach(&self.caller, attachment).await {
            Err(refusal @ Failure::Refused(_)) => {
                self.caller.log(&format!("the issue has no link to the run: {refusal}"));
                Ok(())
            }
            result => result,
        }
    }
}

fn unknown(id: &str) -> Failure {
    Failure::NotFound(format!("Linear has no issue {id:?}, or the bridge's user may not see it"))
}

/// In Linear's inputs, null clears a field.
fn without_nulls(mut input: Value) -> Value {
    if let Some(fields) = input.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    input
}
