//! The trigger `comment`. A delivery only names the pull request, and handles its oldest new command. The host says who
//! wrote what, so a lost, late or repeated delivery has the same result. See decision 103.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::repo_actions::LAND;
use orc_domain::{GitEvent, Head, HeadChange, HostKind, PendingDelivery, RefChange, State, Text};
use orc_internal::git_host::{Comment, HostError, PullRequest, Thread};
use serde_json::json;

use super::{
    files::WorkflowFile,
    issues::SAME_REQUEST_FOR,
    orders::QUOTED,
    reactions::triggers_of,
    resolve::{CLOSED, RESTORED, Resolved},
    reviews::Review,
    turn::Turn,
};
use crate::repositories::{
    RepositoryError,
    actions::is_left_to_agent,
    comment_text::{COMMAND, COMMIT_DIGITS_MIN, is_written_by_orc, prose_lines, without_quotations},
    deliveries,
    host_ci::HostCi,
    is_of_agent, login_of, reference,
    work::takes_commands,
};

/// Covers the host's clock, and the minute in which GitLab does not date a merge request again.
const SKEW_MS: u64 = 180_000;
/// Each of these costs a call to the host. A further delivery continues.
const STRANGERS_MAX: usize = 50;
const EXPIRED_MAX: usize = 20;
/// Git and the hosts show at least this many digits of a commit. They can rule a head out, but cannot confirm it.
const SHOWN_DIGITS_MIN: usize = 7;
const PUSHED: &str = "the pull request may have got a commit after the command";
const OF_FORK: &str =
    "an agent cannot change the branch of a fork: push its commits to a branch of this repository";
const EDITED: &str = "the comment with the command is edited";

/// A comment with a command, and its result.
pub(super) struct Command {
    number: u64,
    comment: Comment,
    verdict: Verdict,
    /// The head of the pull request, or empty if it is closed.
    sha: Text,
    /// Whether a later comment has a command, too.
    has_more: bool,
}

enum Verdict {
    Start(Box<Review>),
    /// The writer must confirm the command. Has the cause, and the words of the command.
    Doubt(&'static str, String),
    Ignore(&'static str),
    /// The writer gets the cause.
    Refuse(&'static str),
}

/// The first command of a comment, and the files that the comment starts.
#[derive(Debug, PartialEq)]
struct Call {
    command: String,
    paths: Vec<Text>,
    /// The digits that follow the command.
    commit: Option<String>,
}

impl Turn<'_> {
    pub(super) async fn find_commands(&mut self) -> Result<(), RepositoryError> {
        let (repo, oldest) = (self.repository.name.clone(), self.oldest_label_ms());
        let expired = move |state: &State| {
            let heads =
                state.heads_of(&repo, reference::COMMENTS).filter(|(_, head)| handled(head).1 < oldest);
            let numbers = heads.filter_map(|(name, _)| name.strip_prefix(reference::COMMENTS)?.parse().ok());
            numbers.take(EXPIRED_MAX).collect::<Vec<u64>>()
        };
        for number in self.service.cluster.inspect(expired).await? {
            self.deliver_command(number, None).await?;
        }
        let Some(sha) = self.default_sha.clone() else { return Ok(()) };
        if self.pace.interests.commands.is_empty() && !takes_commands(&self.repository.settings)
            || self.repository.settings.host == HostKind::Git
            || !self.hosts.may_poll(&self.remote).await?
        {
            return Ok(());
        }
        let (read_at, now) = (self.pace.interests.comments_read_at, self.service.cluster.now());
        let since = orc_api::Timestamp(read_at.0.saturating_sub(SKEW_MS).max(oldest));
        let changed = self.hosts.changed_pull_requests(&self.remote, since).await?;
        // The request keeps its address while nothing changes, so that the host can answer it for free.
        let moves_on = !changed.is_empty() || now.since(read_at) > SAME_REQUEST_FOR;
        for number in changed {
            let files = match self.pace.interests.commands.is_empty() {
                true => Arc::default(),
                false => self.workflow_files(&sha).await?,
            };
            if !self.new_calls(number, &files).await?.is_empty() || self.has_unheard_order(number).await? {
                self.deliver_command(number, None).await?;
            }
        }
        self.pace.interests.comments_read_at = if moves_on { now } else { read_at };
        Ok(())
    }

    /// Makes a delivery, unless another one than `own` is pending.
    async fn deliver_command(&mut self, number: u64, own: Option<&Text>) -> Result<(), RepositoryError> {
        let change = RefChange::Commented(number);
        if self.intake.pending.iter().any(|other| other.change == change && Some(&other.delivery.id) != own) {
            return Ok(());
        }
        self.send(deliveries::of_comments(number)).await
    }

    /// The comments with a command that no delivery has handled, oldest first. Strangers' are included.
    async fn new_calls(
        &self,
        number: u64,
        files: &[WorkflowFile],
    ) -> Result<Vec<(Comment, Call)>, RepositoryError> {
        if triggers_of(files).all(|(_, of)| of.command.is_none()) {
            return Ok(Vec::new());
        }
        let last = self.head(&reference::of_comments(number)).await?.map(|head| handled(&head).0);
        let mut comments = match self.hosts.comments(&self.remote, Thread::PullRequest(number), "/").await {
            // A flood of comments on one pull request must not stop the commands of the others.
            Err(HostError::Invalid(_) | HostError::NotFound(_)) => Vec::new(),
            comments => comments?,
        };
        let oldest = self.oldest_label_ms();
        comments.retain(|comment| {
            Some(comment.id) > last && comment.at.0 >= oldest && !is_written_by_orc(&comment.body)
        });
        comments.sort_by_key(|comment| comment.id);
        Ok(comments
            .into_iter()
            .filter_map(|comment| call_in(&comment.body, files).map(|call| (comment, call)))
            .collect())
    }

    pub(super) async fn resolve_command(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
    ) -> Result<Resolved, RepositoryError> {
        let files = self.default_files().await?;
        if !Box::pin(self.steer_by_pull(number, &files)).await? {
            return Ok(Resolved::Waits);
        }
        Box::pin(self.resume_by_pull(pending, number)).await?;
        let mut calls = self.new_calls(number, &files).await?;
        if calls.is_empty() {
            let head = self.head(&reference::of_comments(number)).await?;
            if head.is_some_and(|head| handled(&head).1 < self.oldest_label_ms()) {
                return Ok(Resolved::Removed("the commands of the pull request have expired"));
            }
            return Ok(Resolved::Ignored("the pull request has no new command of a trigger `comment`"));
        }
        let (place, is_of_writer) = self.first_of_writer(&calls).await?;
        let (has_more, (comment, call)) = (place + 1 < calls.len(), calls.swap_remove(place));
        let request = self.hosts.pull_request(&self.remote, number).await?;
        let sha = request.as_ref().map_or_else(Text::default, |request| request.sha.as_str().into());
        let verdict = match request {
            None => Verdict::Ignore(CLOSED),
            Some(request) if is_of_writer => self.judge(request, &comment, call, files).await?,
            Some(_) => Verdict::Ignore(
                "the command is from the token's account, or from a user without write access",
            ),
        };
        Ok(Resolved::Command(Box::new(Command { number, comment, verdict, sha, has_more })))
    }

    /// Returns the place of the last examined call, and whether it is a writer's.
    async fn first_of_writer(&self, calls: &[(Comment, Call)]) -> Result<(usize, bool), HostError> {
        let own = self.hosts.author(&self.remote).await?.unwrap_or_default();
        let mut strangers = BTreeSet::from([login_of(&own).unwrap_or(own.as_str())]);
        for (place, (comment, _)) in calls.iter().enumerate() {
            let is_writer = strangers.insert(comment.author.as_str())
                && self.hosts.may_write(&self.remote, &comment.author).await?;
            if is_writer || strangers.len() > STRANGERS_MAX {
                return Ok((place, is_writer));
            }
        }
        Ok((calls.len() - 1, false))
    }

    async fn judge(
        &self,
        request: PullRequest,
        comment: &Comment,
        call: Call,
        files: Arc<[WorkflowFile]>,
    ) -> Result<Verdict, RepositoryError> {
        let is_for_agent = call.command.split_whitespace().next() == Some(COMMAND) && is_of_agent(&request);
        if is_for_agent {
            let proposal = self.hosts.proposal(&self.remote, request.number).await?;
            if is_left_to_agent(
                &self.service.cluster,
                HostCi { hosts: self.hosts, remote: &self.remote },
                self.repository.id,
                &proposal,
            )
            .await?
            {
                return Ok(Verdict::Ignore("the landing of this pull request answers `/orc`"));
            }
        }
        let mut called = files
            .iter()
            .filter(|file| call.paths.contains(&file.path))
            .filter_map(|file| file.compiled.as_ref().ok());
        if request.is_fork
            && called.any(|file| file.definition.has_action("agent") && file.definition.has_action(LAND))
        {
            return Ok(Verdict::Refuse(OF_FORK));
        }
        if self.service.precedes_restore(comment.at) {
            return Ok(Verdict::Doubt(RESTORED, call.command));
        }
        if call_in(&without_quotations(&comment.body), &files).as_ref() != Some(&call) {
            return Ok(Verdict::Doubt(QUOTED, call.command));
        }
        let edited = self.hosts.edited_comments(&self.remote, Thread::PullRequest(request.number)).await?;
        if edited.contains(&comment.id) {
            return Ok(Verdict::Doubt(EDITED, call.command));
        }
        let digits = call.commit.as_deref().unwrap_or_default();
        let is_meant = request.sha.starts_with(digits)
            && (digits.len() >= COMMIT_DIGITS_MIN
                || self.hosts.is_pushed_before(&self.remote, &request, comment).await?);
        if !is_meant {
            return Ok(Verdict::Doubt(PUSHED, call.command));
        }
        let cause = json!({"id": comment.id, "author": comment.author, "body": comment.body});
        Ok(Verdict::Start(Box::new(Review {
            event: GitEvent::Comment,
            request,
            files,
            paths: call.paths,
            cause,
        })))
    }

    /// Returns the reason if no run starts, and the entry that keeps the comment from being handled again.
    pub(super) async fn obey(
        &mut self,
        pending: &PendingDelivery,
        command: Command,
    ) -> Result<(Option<Text>, HeadChange), RepositoryError> {
        let Command { number, comment, verdict, sha, has_more } = command;
        let reason = match verdict {
            Verdict::Start(review) => {
                self.start_review(pending, *review).await?;
                None
            }
            Verdict::Doubt(cause, words) => {
                let text = format!(
                    "@{} Nothing has started, because {cause}. Read {sha}, and comment `{words} {sha:.12}`.",
                    comment.author
                );
                self.reply(Thread::PullRequest(number), comment.id, &text).await?;
                Some(cause.into())
            }
            Verdict::Refuse(cause) => {
                let text = format!("@{} Nothing has started, because {cause}.", comment.author);
                self.reply(Thread::PullRequest(number), comment.id, &text).await?;
                Some(cause.into())
            }
            Verdict::Ignore(reason) => Some(reason.into()),
        };
        if has_more {
            self.deliver_command(number, Some(&pending.delivery.id)).await?;
        }
        Ok((reason, HeadChange::Set { sha, base: Some(format!("{} {}", comment.id, comment.at.0).into()) }))
    }

    /// Answers the comment or labeling `id` once.
    pub(super) async fn reply(&self, thread: Thread, id: u64, text: &str) -> Result<(), HostError> {
        let marker = format!("<!-- orc:doubt {id} -->");
        let text = format!("{text}\n\n{marker}");
        match self.hosts.comments(&self.polling(), thread, &marker).await {
            Ok(earlier) if earlier.is_empty() => {}
            // The thread has too many comments.
            Ok(_) | Err(HostError::Invalid(_)) => return Ok(()),
            Err(error) => return Err(error),
        }
        match self.hosts.add_comment(&self.remote, thread, &text).await {
            // A locked discussion must not hold up the later commands. The delivery has the reason, too.
            Err(HostError::Invalid(_) | HostError::Permission(_)) => Ok(()),
            added => added.map(drop),
        }
    }
}

pub(super) fn starts_file(body: &str, files: &[WorkflowFile]) -> bool {
    call_in(body, files).is_some()
}

/// The id and the time of the last handled command.
fn handled(head: &Head) -> (u64, u64) {
    let (id, at) = head.base.as_deref().and_then(|mark| mark.split_once(' ')).unwrap_or_default();
    (id.parse().unwrap_or_default(), at.parse().unwrap_or_default())
}

/// On each line, the longest command counts. A line that names another commit than the first one is left out.
fn call_in(body: &str, files: &[WorkflowFile]) -> Option<Call> {
    let is_commit =
        |word: &&str| word.len() >= SHOWN_DIGITS_MIN && word.bytes().all(|digit| digit.is_ascii_hexdigit());
    let mut found: Option<Call> = None;
    for line in prose_lines(body) {
        let matching: Vec<_> = triggers_of(files)
            .filter_map(|(path, of)| Some((path, of.command.as_ref()?, of.arguments_in(line)?)))
            .collect();
        let fewest = matching.iter().map(|(_, _, arguments)| arguments.len()).min();
        for (path, command, arguments) in matching {
            if Some(arguments.len()) != fewest {
                continue;
            }
            let word =
                arguments.first().map(|word| word.trim_matches(|sign: char| sign.is_ascii_punctuation()));
            let commit = word.filter(is_commit).map(str::to_ascii_lowercase);
            let call = found.get_or_insert_with(|| Call {
                command: command.clone(),
                paths: Vec::new(),
                commit: commit.clone(),
            });
            if call.commit == commit && !call.paths.contains(path) {
                call.paths.push(path.clone());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use orc_domain::ClusterConfig;
    use orc_workflow::definition::Compiler;

    use super::*;

    #[test]
    fn the_longest_command_of_a_line_counts() {
        let config = ClusterConfig::default();
        let files = [("a", "/orc"), ("b", "/orc merge"), ("c", "/orc")].map(|(path, command)| {
            let text =
                format!("name: A\ntriggers: {{ comment: {{ command: {command} }} }}\nsteps: [{{ run: x }}]");
            WorkflowFile {
                path: path.into(),
                sources: Vec::new(),
                compiled: Compiler::new(&config).text(&text),
            }
        });
        for (body, paths, commit) in [
            ("/orc merge", "b", None),
            ("Fine.\r\n/orc merge 0123456789AB\r\n", "b", Some("0123456789ab")),
            ("/orc merge `0123abc`.", "b", Some("0123abc")),
            ("/orc merged it", "ac", None),
            ("/orc add\n/orc merge\n/orc", "acb", None),
        ] {
            let call = call_in(body, &files).unwrap();
            let started: String = call.paths.iter().map(|path| &**path).collect();
            assert_eq!((started.as_str(), call.commit.as_deref()), (paths, commit), "{body}");
        }
        assert_eq!(call_in("> /orc\n/orca\n```\n/orc merge\n```", &files), None);
    }
}
