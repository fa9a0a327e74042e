//! Records the `change` of an agent whose check has passed, or gives the agent the reason against it.

use std::io;
use std::path::PathBuf;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use serde_json::json;

use super::attempt::{Attempt, Outcome};
use super::check::Check;
use crate::change::{self, Aside, Baseline, Inventory, LeftOut, Written};
use crate::setup::unless_cancelled;

/// How often a change that the agent can correct goes back to it.
const REFUSALS_MAX: u32 = 2;
const NAMED_PATHS_MAX: usize = 20;

/// The result of the check for the files of the commit.
enum Verdict {
    /// It does not depend on work in the step's folders that the change leaves out.
    Passed,
    /// Has the message that asks the agent for a correction.
    Failed(String),
    /// The check could not run on the commit with the dependencies and submodules that the agent found.
    Unknown { reason: String, message: Option<String> },
}

impl Attempt<'_> {
    /// Returns whether the outcome has its change. If not, the agent has a message.
    pub(super) async fn record_change(
        &self,
        baseline: &Baseline,
        outcome: &mut Outcome,
    ) -> Result<bool, TaskError> {
        let (change, inventory) = match baseline.change(self.ctx, &self.environment.credentials).await {
            Ok(found) => found,
            Err(error) => return self.refuse_change(error).map(|()| false),
        };
        let verdict = Box::pin(self.find_verdict(baseline, inventory)).await?;
        let mut notes = self.notes();
        if let Verdict::Failed(message) | Verdict::Unknown { message: Some(message), .. } = &verdict
            && !notes.knows_of_ignored
        {
            notes.knows_of_ignored = true;
            notes.send_back(message.clone());
            return Ok(false);
        }
        let mut change = json!(change);
        if let Some(check) = outcome.fields.get("check") {
            change["check"] = check.clone();
            change["check"]["passed"] = matches!(verdict, Verdict::Passed).into();
            if let Verdict::Unknown { reason, .. } = verdict {
                self.ctx.log_to(&LogStream::System, format!("Warning: {reason}"));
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

    async fn find_verdict(&self, baseline: &Baseline, inventory: Inventory) -> Result<Verdict, TaskError> {
        let Some(check) = &self.request.check else { return Ok(Verdict::Passed) };
        let outside = match unless_cancelled(self.ctx, baseline.written_outside()).await? {
            Ok(outside) => outside,
            Err(error) => {
                let reason =
                    format!("the check may need the agent's files in a folder that cannot be read: {error}");
                return Ok(Verdict::Unknown { reason, message: None });
            }
        };
        let left_out = unless_cancelled(self.ctx, baseline.left_out(inventory)).await??;
        // Without a submodule, a check could pass because it finds no tests.
        if !left_out.submodules.is_empty() {
            return Ok(with_changed_submodules(&names(&left_out.submodules)));
        }
        let verdict = Box::pin(self.check_without(check, baseline, &left_out, &outside)).await?;
        let LeftOut { mut written, mut dependencies, edited, outdated, is_only_caches, .. } = left_out;
        dependencies.extend(outside.iter().flat_map(Written::names));
        Ok(match verdict {
            Verdict::Passed if !outdated.is_empty() => with_outdated_submodules(&names(&outdated)),
            Verdict::Failed(message) if !edited.is_empty() => with_dependencies(&dependencies, Some(message)),
            // The agent cannot do without its installation, so only the other files can be worth a turn.
            Verdict::Failed(_) if !dependencies.is_empty() => {
                written.retain(|path| {
                    !dependencies.iter().any(|folder| folder.starts_with(path) || path.starts_with(folder))
                });
                let rest = LeftOut { written, is_only_caches, ..LeftOut::default() };
                match Box::pin(self.check_without(check, baseline, &rest, &[])).await? {
                    Verdict::Passed => with_dependencies(&dependencies, None),
                    other => other,
                }
            }
            other => other,
        })
    }

    /// Runs a check that has passed once more, without the agent's ignored paths and those `outside` the repository.
    async fn check_without(
        &self,
        check: &Check,
        baseline: &Baseline,
        left_out: &LeftOut,
        outside: &[Written],
    ) -> Result<Verdict, TaskError> {
        let LeftOut { written, lost, .. } = left_out;
        if written.is_empty() && !outside.iter().any(Written::has_paths) {
            return Ok(after_pass(&baseline.missing(lost, outside).await.map_err(change::failed)?));
        }
        let moved =
            names(&Vec::from_iter(written.iter().cloned().chain(outside.iter().flat_map(Written::names))));
        let _turn = unless_cancelled(self.ctx, Aside::turn(self.checkpoints.private())).await?;
        let asides: io::Result<Vec<Aside>> = if self.would_disturb(left_out, outside) {
            Err(io::Error::other("a parallel step or a service is using the workspace"))
        } else {
            let ignored = (!written.is_empty()).then(|| baseline.set_aside(written));
            ignored
                .into_iter()
                .chain(outside.iter().filter(|one| one.has_paths()).map(Written::set_aside))
                .collect()
        };
        let asides = match asides {
            Ok(asides) => asides,
            Err(error) => {
                let reason = format!(
                    "the check may need {moved}, which the commit lacks and which cannot be moved: {error}"
                );
                return Ok(Verdict::Unknown { reason, message: None });
            }
        };
        self.ctx.log_to(&LogStream::System, format!("Running the check again without {moved}"));
        let failure = check.failure(self).await;
        let missing = baseline.missing(lost, outside).await;
        for aside in asides {
            aside.end().await.map_err(change::failed)?;
        }
        Ok(match failure? {
            Some(output) => after_failure(&moved, &output),
            None => after_pass(&missing.map_err(change::failed)?),
        })
    }

    /// Whether another user of the workspace could miss the moved files. A service that has started needs no cache.
    fn would_disturb(&self, left_out: &LeftOut, outside: &[Written]) -> bool {
        let Some(workspace) = &self.place.dir.workspace else { return false };
        let shared = outside.iter().filter(|one| one.has_paths() && !one.is_of_attempt());
        let ignored = (!left_out.written.is_empty()).then_some(left_out.is_only_caches);
        shared.map(|one| one.is_only_caches).chain(ignored).any(|is_only_caches| {
            if is_only_caches {
                workspace.overlap.has_parallel_step()
            } else {
                workspace.overlap.is_ongoing()
            }
        })
    }
}

fn after_pass(missing: &[PathBuf]) -> Verdict {
    if missing.is_empty() {
        return Verdict::Passed;
    }
    let reason = format!(
        "the check ran without {}, which an earlier step had prepared and which the agent may have deleted or \
         overwritten: let the check make these files itself",
        names(missing)
    );
    Verdict::Unknown { reason, message: None }
}

fn with_changed_submodules(folders: &str) -> Verdict {
    let reason = format!(
        "the check ran with changed files in the submodules {folders}, which the commit does not have: push them \
         to the submodule's repository first"
    );
    let message = format!(
        "The check passes in your folder, but files have changed in these submodules, which are not part of your \
         change: {folders}. Undo that, and make the check pass with the project's own files."
    );
    Verdict::Unknown { reason, message: Some(message) }
}

fn with_outdated_submodules(folders: &str) -> Verdict {
    let reason = format!(
        "the check may have run with other versions of the submodules {folders} than the commit names, because \
         `change.onto` has moved them or they are too large to compare: test the commit in a new checkout"
    );
    Verdict::Unknown { reason, message: None }
}

fn after_failure(moved: &str, output: &str) -> Verdict {
    let message = format!(
        "The check passes in your folder, but fails without these paths, which git does not track and which are not part \
         of your change: {moved}. Add those that belong to the project with `git add --force`. Do not add \
         dependencies or generated files. If you have edited any of those by hand, undo that, and make the check \
         pass with the project's own files. Without the paths, the check's output ends with:\n\n{output}"
    );
    Verdict::Failed(message)
}

/// Any check may fail without its `dependencies`, so that failure says nothing about the commit.
fn with_dependencies(dependencies: &[PathBuf], message: Option<String>) -> Verdict {
    let reason = format!(
        "the check passes only with {}, where the agent has installed or edited files that the commit does not \
         have: install the dependencies in an earlier step, or in the check",
        names(dependencies)
    );
    Verdict::Unknown { reason, message }
}

fn names(paths: &[PathBuf]) -> String {
    let named = paths.iter().take(NAMED_PATHS_MAX).map(|path| format!("{:.200}", path.to_string_lossy()));
    let more = paths.len().saturating_sub(NAMED_PATHS_MAX);
    Vec::from_iter(named.chain((more > 0).then(|| format!("and {more} more")))).join(", ")
}
