//! Answers an agent's question with a writer's reply on the run's issue. Permissions, budgets, and questions that
//! restrict their approvers need an approver of the cluster.

use std::{collections::BTreeMap, iter::successors, time::Duration};

use orc_domain::{
    Command, DeliveryCommand, IntakeCommand, Json, RuleChange, Run, RunId, ShownDecision, State, StepIx,
    Text, WorkCommand, WorkKey,
};
use orc_internal::json_text;
use serde_json::{Value, json};

use super::{Reporter, send::Unsent};
use crate::{
    render,
    repositories::{
        audit_decision,
        comment_text::{COMMAND, cut, is_written_by_orc},
        place::Place,
        work::orders::Order,
        writers::Writers,
    },
};

/// The limit for the event of a decision. The agent gets the whole reply.
const COMMENT_BYTES_MAX: usize = 4_000;
const WAITING_STEPS_MAX: usize = 2_000;

/// The run and the step that wait, and the number of the question. An approval step has none.
pub(super) type QuestionId = (RunId, StepIx, Option<u32>);

pub(super) struct Asked {
    pub(super) id: QuestionId,
    pub(super) takes_reply: bool,
    pub(super) is_about_budget: bool,
    /// Secrets and masked values are hidden.
    pub(super) prompt: String,
    /// The time until the next search for a reply. It grows with the wait.
    pub(super) pause: Duration,
    digest: Text,
}

impl Reporter {
    /// One waiting step of each top-level run of a repository.
    pub(super) async fn open_questions(&self) -> Result<BTreeMap<RunId, Asked>, Unsent> {
        let (cluster, mut all) = (&self.service.cluster, BTreeMap::<RunId, Asked>::new());
        let waiting = cluster.inspect(waiting_steps).await?;
        for (id, step) in waiting {
            let Some(run) = cluster.run(&id) else { continue };
            let top = successors(Some(run.clone()), |run| cluster.run(&run.parent.as_ref()?.run)).last();
            let top = top.map_or(id, |top| top.id);
            if all.get(&top).is_none_or(|asked| !asked.takes_reply) {
                let asked = self.asked(&run, step).await?;
                all.insert(top, asked);
            }
        }
        Ok(all)
    }

    async fn asked(&self, run: &Run, step: StepIx) -> Result<Asked, Unsent> {
        let cluster = &self.service.cluster;
        let found = run.steps.get(usize::from(step)).and_then(|step| step.open_questions().next());
        let Some((number, open)) = found else {
            let (id, prompt, digest) = ((run.id, step, None), String::new(), Text::default());
            return Ok(Asked {
                id,
                takes_reply: false,
                is_about_budget: false,
                prompt,
                pause: Duration::MAX,
                digest,
            });
        };
        let mut request = render::raw(&open.request);
        let masks = cluster.masks_of(run).await?;
        masks.hide_in_json([&mut request]);
        let request: Value = json_text::parse_stored(request.get()).unwrap_or_default();
        let takes_reply = crate::repositories::work::standing::takes_reply(open);
        Ok(Asked {
            id: (run.id, step, Some(number)),
            takes_reply,
            is_about_budget: open.budget.is_some(),
            prompt: request["prompt"].as_str().unwrap_or_default().to_owned(),
            pause: if takes_reply { cluster.now().since(open.since) / 5 } else { Duration::MAX },
            digest: open.request.digest(),
        })
    }

    /// Takes the first reply of a writer among the comments with an id above `after`. If there are too many authors
    /// for one call, it moves `after` past those that are strangers.
    pub(super) async fn take_reply(
        &self,
        place: Place<'_>,
        asked: &Asked,
        after: &mut u64,
    ) -> Result<(), Unsent> {
        let (hosts, remote) = (place.hosts, place.remote);
        if !hosts.may_poll_issues(remote).await? {
            return Ok(());
        }
        let comments = hosts.comments(remote, place.thread, COMMAND).await?;
        let later = comments.iter().filter(|comment| comment.id > *after);
        let replies: Vec<_> = later.filter_map(|comment| Some((comment, reply_in(&comment.body)?))).collect();
        let mut writers = Writers::default();
        let authors = replies.iter().map(|(comment, _)| comment.author.as_str()).collect();
        writers.look_up(place, authors).await?;
        for (comment, reply) in replies {
            if writers.is_writer(&comment.author) {
                self.note_answer(asked, comment.id).await?;
                return self.answer(asked, &comment.author, reply).await;
            }
            if !writers.is_known(&comment.author) {
                *after = comment.id - 1;
                break;
            }
        }
        Ok(())
    }

    /// Keeps the comment from reaching the agent a second time, as advice.
    async fn note_answer(&self, asked: &Asked, comment: u64) -> Result<(), Unsent> {
        let cluster = &self.service.cluster;
        let run = cluster.run(&asked.id.0).filter(|_| cluster.rules().has(RuleChange::IssuesAreSteered));
        let Some(git) = run.as_ref().and_then(|run| run.origin.repository_file()) else { return Ok(()) };
        let command =
            IntakeCommand::Work(Box::new(WorkCommand::NoteAnswer { key: WorkKey::of(git), comment }));
        let command = DeliveryCommand::Intake { repo: git.repo.clone(), repo_id: git.repo_id, command };
        self.proposer.propose(Command::from(command)).await.map(drop).map_err(|_| Unsent::Unready)
    }

    /// The rules refuse the answer if an approver was quicker.
    async fn answer(&self, asked: &Asked, login: &str, reply: &str) -> Result<(), Unsent> {
        let ((run, step, question), by) = (asked.id, format!("host:{login}"));
        audit_decision(&self.proposer, login, &run.to_string()).await.map_err(|_| Unsent::Unready)?;
        let at = render::time(self.service.cluster.now());
        let output = json!({"approved": true, "by": by, "comment": reply, "data": null, "at": at});
        let decision = ShownDecision {
            run,
            step,
            question,
            digest: asked.digest.clone(),
            approved: true,
            by: by.into(),
            comment: Some(cut(reply, COMMENT_BYTES_MAX).into()),
            output: Json::from(output.to_string()),
        };
        let outcome = self.proposer.propose(Command::DecideShown(Box::new(decision))).await;
        outcome.ok().and_then(|outcome| outcome.result.ok()).map(drop).ok_or(Unsent::Unready)
    }
}

fn waiting_steps(state: &State) -> Vec<(RunId, StepIx)> {
    state.approvals_with_commit().take(WAITING_STEPS_MAX).collect()
}

/// A reply may quote the question first.
fn reply_in(body: &str) -> Option<&str> {
    let mut own = body.trim_start();
    while own.starts_with('>') {
        own = own.split_once('\n')?.1.trim_start();
    }
    let rest = own.strip_prefix(COMMAND).filter(|rest| rest.starts_with(char::is_whitespace))?;
    let reply = rest.trim();
    // The command may be inside a quotation that has no `>` on its lines.
    Order::all_in(body).next()?;
    // Other words, such as `retry`, may be the answer.
    let steers = Order::all_in(body).any(|order| matches!(order, Order::Stop | Order::Status));
    (!reply.is_empty() && !steers && !is_written_by_orc(body)).then_some(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_begins_with_the_command_and_is_not_written_by_orc() {
        for (body, expected) in [
            ("/orc Blue,\r\nplease\r\n", Some("Blue,\r\nplease")),
            ("/orc\nBlue", Some("Blue")),
            ("/orc ", None),
            ("/orc stop", None),
            ("/orchid", None),
            ("> /orc Blue", None),
            ("/orc Blue\n\n<!-- orc 12 -->", None),
        ] {
            assert_eq!(reply_in(body), expected, "{body}");
        }
    }

    #[test]
    fn a_reply_below_the_quoted_question_answers_it() {
        for (body, expected) in [
            ("> Colour?\r\n>\r\n> <!-- orc 12 -->\r\n\r\n/orc Blue", Some("Blue")),
            ("> Colour?\n/orc Blue", Some("Blue")),
            (">>>\n/orc Blue\n>>>", None),
        ] {
            assert_eq!(reply_in(body), expected, "{body}");
        }
    }
}
