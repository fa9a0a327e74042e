//! Records the `change` of an agent whose check has passed, or gives the agent the reason against it.

use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use serde_json::json;

use super::attempt::{Attempt, Outcome};
use crate::change::{self, Baseline};

/// How often a change that the agent can correct goes back to it.
const REFUSALS_MAX: u32 = 2;
const NAMED_PATHS_MAX: usize = 20;

impl Attempt<'_> {
    /// Returns whether the outcome has its change. If not, the agent has a message.
    pub(super) async fn record_change(
        &self,
        baseline: &Baseline,
        answered_at: SystemTime,
        outcome: &mut Outcome,
    ) -> Result<bool, TaskError> {
        let (change, written) =
            match baseline.change(self.ctx, &self.environment.credentials, answered_at).await {
                Ok(found) => found,
                Err(error) => return self.refuse_change(error).map(|()| false),
            };
        let failure = Box::pin(self.check_without(baseline, &written)).await?;
        let mut notes = self.notes();
        if let Some(text) = failure.as_ref().filter(|_| !notes.knows_of_ignored) {
            notes.knows_of_ignored = true;
            notes.send_back(format!(
                "The check passes in your folder, but fails without these paths, which git ignores and which are \
                 not part of your change: {}. Add those that belong to the project with `git add --force`. Do \
                 not add dependencies or generated files. Without them, the check's output ends with:\n\n{text}",
                names(&written)
            ));
            return Ok(false);
        }
        let mut change = json!(change);
        if let Some(check) = outcome.fields.get("check") {
            change["check"] = check.clone();
            change["check"]["passed"] = failure.is_none().into();
        }
        outcome.fields.insert("change".to_owned(), change);
        Ok(true)
    }

    /// Fails unless the agent gets another try. The message also serves a retry of the run.
    fn refuse_change(&self, error: TaskError) -> Result<(), TaskError> {
        let mut notes = self.notes();
        notes.send_back(format!("Your change was not accepted: {}", error.message));
        notes.refusal_count += 1;
        if change::is_correctable(&error) && notes.refusal_count <= REFUSALS_MAX {
            self.ctx
                .log_to(&LogStream::System, format!("The change goes back to the agent: {}", error.message));
            return Ok(());
        }
        notes.refusal_count = 0;
        Err(error)
    }

    /// Runs the check without the ignored files that the agent has written. Returns its output if it fails.
    async fn check_without(
        &self,
        baseline: &Baseline,
        written: &[PathBuf],
    ) -> Result<Option<String>, TaskError> {
        let Some(check) = self.request.check.as_ref().filter(|_| !written.is_empty()) else {
            return Ok(None);
        };
        let names = names(written);
        let is_shared =
            self.place.dir.workspace.as_ref().is_some_and(|workspace| workspace.overlap.has_occurred());
        let aside = if is_shared {
            Err(io::Error::other("a parallel step may use them"))
        } else {
            baseline.set_aside(written, self.checkpoints.private())
        };
        let _aside = match aside {
            Ok(aside) => aside,
            Err(error) => {
                let warning = format!(
                    "Warning: the check may need the ignored {names}, which cannot be moved: {error}"
                );
                self.ctx.log_to(&LogStream::System, warning);
                return Ok(None);
            }
        };
        self.ctx.log_to(&LogStream::System, format!("Running the check again without the ignored {names}"));
        check.failure(self).await
    }
}

fn names(paths: &[PathBuf]) -> String {
    let named = paths.iter().take(NAMED_PATHS_MAX).map(|path| format!("{:.200}", path.to_string_lossy()));
    let more = paths.len().saturating_sub(NAMED_PATHS_MAX);
    Vec::from_iter(named.chain((more > 0).then(|| format!("and {more} more")))).join(", ")
}
