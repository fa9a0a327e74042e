//! The course of an attempt: the agent works, and continues its conversation until its answer has the right
//! form, its check passes and its change is accepted.

use std::ffi::OsString;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use orc_client::{TaskCtx, TaskError};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tempfile::NamedTempFile;
use tokio::time::Instant;

use super::account::Account;
use super::answer::{Answer, OutputSchema};
use super::ask::Pending;
use super::checkpoints::{CONTINUE, Checkpoints, Continued};
use super::outage::MODEL_BUSY;
use super::providers::Provider;
use super::request::Request;
use super::transcript::Transcript;
use super::turn;
use crate::change::Baseline;
use crate::place::{Place, no_folder};
use crate::process::Program;
use crate::proxy::Models;

pub(super) const BUDGET_EXCEEDED: &str = "BUDGET_EXCEEDED";
/// How often an attempt may start the agent's program.
const TURNS_MAX: u32 = 200;
/// How often an attempt gives back an answer that does not match the schema.
const REPAIRS_MAX: u32 = 2;

pub(super) struct Attempt<'a> {
    pub(super) ctx: &'a TaskCtx,
    pub(super) request: &'a Request,
    pub(super) provider: &'a Provider,
    pub(super) place: Place<'a>,
    pub(super) account: &'a Account,
    pub(super) checkpoints: &'a Checkpoints,
    pub(super) environment: Environment,
    pub(super) transcript: Transcript,
    pub(super) notes: Arc<Mutex<Notes>>,
    /// Whether the agent waits for a person.
    pub(super) is_waiting: AtomicBool,
    /// Keeps a checkpoint with older notes from replacing a newer one.
    pub(super) saving: tokio::sync::Mutex<()>,
    pub(super) begun_at: Instant,
}

pub(super) struct Environment {
    pub(super) variables: Vec<(OsString, OsString)>,
    /// The worker's credentials among the variables.
    pub(super) credentials: Vec<(String, String)>,
    /// The APIs that an agent in a sandbox calls through the proxy.
    pub(super) models: Option<Models>,
}

/// The progress that a checkpoint needs besides the conversation and the folder.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Notes {
    /// Whether the conversation contains the step's prompt.
    #[serde(skip)]
    pub(super) has_prompt: bool,
    /// Names the conflicts of `change.onto`, and precedes the step's prompt.
    #[serde(skip)]
    pub(super) conflicts: Option<String>,
    /// The next message for the agent. It stays until the model has answered.
    pub(super) message: Option<String>,
    pub(super) pending: Option<Pending>,
    /// A call that a person has allowed, and that the agent has not made yet.
    pub(super) grant: Option<Value>,
    pub(super) check_count: u32,
    /// How often the change has gone back to the agent.
    pub(super) refusal_count: u32,
    /// Whether the agent was told that its check may need files that its change leaves out.
    pub(super) knows_of_ignored: bool,
}

impl Notes {
    pub(super) fn of(checkpoints: &Checkpoints) -> Self {
        let has_prompt = matches!(checkpoints.continued(), Continued::Interrupted);
        Self { has_prompt, ..Self::deserialize(checkpoints.notes()).unwrap_or_default() }
    }

    /// Gives a change back to the agent. The run of the check that has passed for it does not count.
    pub(super) fn send_back(&mut self, reason: String) {
        self.check_count = self.check_count.saturating_sub(1);
        self.message = Some(
            reason
                + "\n\nCorrect what you can, and then give your final answer again, in the form that was asked for.",
        );
    }

    pub(super) fn model_has_answered(&mut self) {
        (self.has_prompt, self.message) = (true, None);
    }
}

/// The parts of the output, which a failed attempt has too.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) answer: Answer,
    /// Further fields, such as `check` and `artifacts`.
    pub(super) fields: Map<String, Value>,
}

impl Attempt<'_> {
    pub(super) async fn work(
        &self,
        schema: Option<&OutputSchema>,
        outcome: &mut Outcome,
    ) -> Result<(), TaskError> {
        let baseline = match &self.request.change {
            Some(options) => {
                Some(Box::pin(Baseline::take(self.place, self.checkpoints.private(), options)).await?)
            }
            None => None,
        };
        self.notes().conflicts = baseline.as_ref().and_then(Baseline::conflict_notice);
        let (mut repair_count, mut notice) = (0, self.checkpoints.notice());
        let mut wait_count = 0;
        for _ in 0..TURNS_MAX {
            self.resume_pending().await?;
            self.ensure_budget().await?;
            match self.saving_during(turn::take(self, notice.take(), &mut outcome.answer).boxed()).await {
                Err(error) if error.code == BUDGET_EXCEEDED => {
                    // The next round fails or asks, unless the budget has been raised.
                    self.account.refresh().await?;
                    self.save().await.ok();
                    continue;
                }
                Err(error) if error.code == MODEL_BUSY => {
                    Box::pin(self.wait_for_model(error, wait_count)).await?;
                    wait_count += 1;
                    continue;
                }
                ended => ended?,
            }
            self.notes().grant = None;
            if let Some(error) = schema.and_then(|schema| outcome.answer.to_json_output(schema).err()) {
                let mut notes = self.notes();
                notes.message = Some(format!(
                    "Your answer was not accepted, because {}. Do not repeat your work. Answer again, and end \
                     with one fenced ```json block that is valid against the schema.",
                    error.message
                ));
                repair_count += 1;
                if repair_count > REPAIRS_MAX || !notes.has_prompt {
                    return Err(error);
                }
            } else if Box::pin(self.accept(baseline.as_ref(), outcome)).await? {
                return Ok(());
            }
        }
        Err(TaskError::permanent(
            "AGENT_FAILED",
            format!("the agent has not finished after {TURNS_MAX} starts"),
        ))
    }

    /// Returns whether the work is done. If not, the agent has a message.
    async fn accept(&self, baseline: Option<&Baseline>, outcome: &mut Outcome) -> Result<bool, TaskError> {
        let has_passed = self.check(outcome).await?;
        match baseline {
            Some(baseline) if has_passed => Box::pin(self.record_change(baseline, outcome)).await,
            _ => Ok(has_passed),
        }
    }

    /// Returns whether the step's check has passed.
    async fn check(&self, outcome: &mut Outcome) -> Result<bool, TaskError> {
        let Some(check) = &self.request.check else { return Ok(true) };
        self.save().await.ok();
        let passed = check.passes(self).await;
        let mut notes = self.notes();
        outcome.fields.insert("check".to_owned(), check.summary(passed == Ok(true), notes.check_count));
        if passed.as_ref().is_err_and(|error| error.code == "CHECK_FAILED") {
            // A retry of the run gets all runs of the check again.
            notes.check_count = 0;
        }
        passed
    }

    /// The text for the agent's next process. `has_memory` says that the process continues the conversation.
    pub(super) fn prompt(&self, has_memory: bool, notice: Option<&str>) -> String {
        let notes = self.notes();
        let task = (!has_memory || !notes.has_prompt).then(|| self.request.full_prompt());
        let message = notes.message.as_deref().or(task.is_none().then_some(CONTINUE));
        let conflicts = notes.conflicts.as_deref().filter(|_| task.is_some());
        Vec::from_iter([conflicts, task.as_deref(), message, notice].into_iter().flatten()).join("\n\n")
    }

    /// The settings that the agent and its check share.
    pub(super) fn program(&self) -> Program {
        Program {
            dir: Some(self.place.dir.path.clone()),
            scrubbed: true,
            env: self.environment.variables.clone(),
            credentials: self.environment.credentials.clone(),
            timeout: self
                .request
                .timeout
                .map(|limit| Duration::from(limit).saturating_sub(self.begun_at.elapsed())),
            ..Program::default()
        }
    }

    /// Writes a file for the next program. Its name is new, so the agent cannot have prepared it.
    pub(super) fn write_file(&self, suffix: &str, content: &str) -> Result<NamedTempFile, TaskError> {
        // The user of a container may differ from the worker's. The folder of a sandbox is private.
        let mode = if self.place.setup.container.is_some() { 0o644 } else { 0o600 };
        let mut builder = tempfile::Builder::new();
        builder.suffix(suffix).permissions(Permissions::from_mode(mode));
        let mut file = builder.tempfile_in(self.place.folder.path()).map_err(no_folder)?;
        file.write_all(content.as_bytes()).map_err(no_folder)?;
        Ok(file)
    }

    /// Whether the proxy counts the cost. Otherwise, the agent's own report counts.
    pub(super) fn is_proxied(&self) -> bool {
        self.environment.models.is_some()
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
