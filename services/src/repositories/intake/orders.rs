//! Finds the comments with `/orc` that the leader has not heard, and obeys those on the pull requests of agents.

use orc_domain::{State, Vouch, WorkItem};
use orc_internal::git_host::{Comment, Thread};
use orc_raft::error::ReadError;

use super::{files::WorkflowFile, resolve::RESTORED, steering::SteeredFile, turn::Turn};
use crate::repositories::{
    RepositoryError,
    comment_text::{COMMAND, COMMIT_DIGITS_MIN},
    login_of,
    place::Place,
    restore::or_empty,
    work::{
        self,
        orders::Order,
        steering::{Heard, Steering},
    },
    writers::Writers,
};

const TOO_OLD: &str = "the comment is older than 48 hours";
pub(super) const QUOTED: &str = "no empty line separates the command from the quotation above it";

#[derive(Default)]
pub(super) struct Unheard {
    /// Those of writers, oldest first.
    pub(super) orders: Vec<Heard>,
    /// The id of the last examined comment, which may be a stranger's.
    pub(super) until: Option<u64>,
    /// The last comment that any row of the issue has heard. A new row begins there.
    pub(super) known_until: Option<u64>,
}

impl Turn<'_> {
    /// The comments with an order after the id `heard`. Stops at the first author beyond the limit of lookups. With
    /// `has_row`, the leader has read the thread before, so an old comment is one that it has missed during an outage.
    pub(super) async fn unheard(
        &self,
        thread: Thread,
        heard: Option<u64>,
        has_row: bool,
    ) -> Result<Unheard, RepositoryError> {
        let mut unheard = Unheard::default();
        if !work::takes_commands(&self.repository.settings) {
            return Ok(unheard);
        }
        let remote = self.polling();
        let place = Place { hosts: self.hosts, remote: &remote, thread };
        // A flood of comments on one issue must not stop the work on the others. Its own step waits.
        let mut all = or_empty(work::orders::after(place, heard).await)?;
        let oldest = self.oldest_label_ms();
        let is_due = |comment: &Comment| has_row || comment.at.0 >= oldest;
        let mut writers = Writers::default();
        let due = all.iter().filter(|(comment, _)| is_due(comment));
        writers.look_up(place, due.map(|(comment, _)| comment.author.as_str()).collect()).await?;
        let known_count = all
            .iter()
            .take_while(|(comment, _)| !is_due(comment) || writers.is_known(&comment.author))
            .count();
        all.truncate(known_count);
        unheard.until = all.last().map(|(comment, _)| comment.id);
        all.retain(|(comment, _)| is_due(comment) && writers.is_writer(&comment.author));
        let edited =
            if all.is_empty() { [].into() } else { self.hosts.edited_comments(&remote, thread).await? };
        for (comment, order) in all {
            let doubt = match edited.contains(&comment.id) {
                true => Some("the comment is edited"),
                false if comment.at.0 < oldest => Some(TOO_OLD),
                false if order.may_be_quoted(&comment.body) => Some(QUOTED),
                false => self.service.precedes_restore(comment.at).then_some(RESTORED),
            };
            unheard.orders.push(Heard { thread, comment, order, doubt });
        }
        Ok(unheard)
    }

    pub(super) async fn answer_without_work(
        &mut self,
        unheard: &Unheard,
        files: &[SteeredFile],
    ) -> Result<(), RepositoryError> {
        let labels: Vec<&str> = files.iter().map(|file| file.label.as_str()).collect();
        for Heard { thread, comment, .. } in &unheard.orders {
            let text = format!(
                "@{} No agent works on this issue. The label `{}` starts one while it is open.",
                comment.author,
                labels.join("` or `")
            );
            self.confirm_address().await?;
            self.reply(*thread, comment.id, &text).await?;
        }
        Ok(())
    }

    pub(super) async fn item_with_pull(&self, number: u64) -> Result<Option<WorkItem>, ReadError> {
        let repo = self.repository.name.clone();
        let has_pull = move |item: &&WorkItem| item.pulls.iter().any(|pull| pull.number == number);
        self.service
            .cluster
            .inspect(move |state: &State| state.work_items_of(&repo).find(has_pull).cloned())
            .await
    }

    pub(super) async fn has_unheard_order(&self, number: u64) -> Result<bool, RepositoryError> {
        let Some(item) = self.item_with_pull(number).await? else { return Ok(false) };
        let place = Place { hosts: self.hosts, remote: &self.polling(), thread: Thread::PullRequest(number) };
        Ok(!or_empty(work::orders::after(place, item.ticket.heard.get(&number).copied()).await)?.is_empty())
    }

    /// Returns false if the call must be repeated. The commands of `files` are left to their triggers.
    pub(super) async fn steer_by_pull(
        &mut self,
        number: u64,
        files: &[WorkflowFile],
    ) -> Result<bool, RepositoryError> {
        let found = self.item_with_pull(number).await?;
        self.end_pulls(Vec::from_iter(found)).await?;
        let Some(item) = self.item_with_pull(number).await? else { return Ok(true) };
        let unheard =
            self.unheard(Thread::PullRequest(number), item.ticket.heard.get(&number).copied(), true).await?;
        let own = match unheard.orders.is_empty() {
            true => None,
            false => or_empty(self.hosts.author(&self.remote).await)?,
        };
        let mut steering = Steering::new(&item, self.service.cluster.now());
        let label = item.ticket.label.as_ref().map(|label| &*label.name);
        let is_dropped =
            item.pulls.iter().any(|pull| pull.number == number && pull.is_closed && pull.merged_as.is_none());
        for mut heard in unheard.orders {
            let is_for_landing =
                heard.order == Order::Advice || heard.order == Order::Merge && names_commit(&heard.comment);
            if is_for_landing && own.as_deref().and_then(login_of) == Some(&heard.comment.author) {
                heard.doubt = Some(
                    "a landing ignores the token's own account on its pull request. Use the issue, or another account",
                );
            } else if is_for_landing && item.live_run().is_some() && heard.doubt != Some(QUOTED)
                || item.live_run().is_none() && super::commands::starts_file(&heard.comment.body, files)
            {
                continue;
            } else if heard.order == Order::Advice && is_dropped {
                // The comment may be older than the writer's decision to drop the change.
                heard.doubt = Some("this pull request is closed, and only `/orc retry` begins a new one");
            }
            steering.obey(&heard, label, Vouch::None);
        }
        steering.ticket.heard.extend(unheard.until.map(|id| (number, id)));
        Box::pin(self.carry_out(&item, steering)).await
    }
}

fn names_commit(comment: &Comment) -> bool {
    let rest = comment.body.split_once(&format!("{COMMAND} merge")).unwrap_or_default().1;
    rest.split_whitespace().next().is_some_and(|word| word.len() >= COMMIT_DIGITS_MIN)
}
