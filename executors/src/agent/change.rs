//! Records the `change` of an agent whose check has passed, or gives the agent the reason against it.

use std::io;
use std::path::PathBuf;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use serde_json::json;

use super::attempt::{Attempt, Outcome};
use crate::change::{self, Baseline};

/// How often a change that the agent can correct goes back to it.
const REFUSALS_MAX: u32 = 2;
const NAMED_PATHS_MAX: usize = 20;

/// The result of the check for the files of the commit.
enum Verdict {
    Passed,
    /// Has the end of the check's output.
    Failed(String),
    /// Has the reason why the check could not run without the ignored files.
    Unknown(String),
}

impl Attempt<'_> {
    /// Returns whether the outcome has its change. If not, the agent has a message.
    pub(super) async fn record_change(
        &self,
        baseline: &Baseline,
        outcome: &mut Outcome,
    ) -> Result<bool, TaskError> {
        let (change, written) = match baseline.change(self.ctx, &self.environment.credentials).await {
            Ok(found) => found,
            Err(error) => return self.refuse_change(error).map(|()| false),
        };
        let verdict = Box::pin(self.check_without(baseline, &written)).await?;
        let mut notes = self.notes();
        if let Verdict::Failed(text) = &verdict
            && !notes.knows_of_ignored
        {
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
            change["check"]["passed"] = matches!(verdict, Verdict::Passed).into();
            if let Verdict::Unknown(reason) = verdict {
                change["check"]["unverified"] = reason.into();
            }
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

    /// Runs the check without the ignored files that the agent has written.
    async fn check_without(&self, baseline: &Baseline, written: &[PathBuf]) -> Result<Verdict, TaskError> {
        let Some(check) = self.request.check.as_ref().filter(|_| !written.is_empty()) else {
            return Ok(Verdict::Passed);
        };
        let names = names(written);
        let is_shared =
            self.place.dir.workspace.as_ref().is_some_and(|workspace| workspace.overlap.is_ongoing());
        let aside = if is_shared {
            Err(io::Error::other("a parallel step is using the folder"))
        } else {
            baseline.set_aside(written)
        };
        let aside = match aside {
            Ok(aside) => aside,
            Err(error) => {
                let reason =
                    format!("the check may need the ignored {names}, which cannot be moved: {error}");
                self.ctx.log_to(&LogStream::System, format!("Warning: {reason}"));
                return Ok(Verdict::Unknown(reason));
            }
        };
        self.ctx.log_to(&LogStream::System, format!("Running the check again without the ignored {names}"));
        let failure = check.failure(self).await;
        aside.end().await.map_err(change::failed)?;
        Ok(failure?.map_or(Verdict::Passed, Verdict::Failed))
    }
}

fn names(paths: &[PathBuf]) -> String {
    let named = paths.iter().take(NAMED_PATHS_MAX).map(|path| format!("{:.200}", path.to_string_lossy()));
    let more = paths.len().saturating_sub(NAMED_PATHS_MAX);
    Vec::from_iter(named.chain((more > 0).then(|| format!("and {more} more")))).join(", ")
}
