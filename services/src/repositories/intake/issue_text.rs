//! Builds `trigger.issue.text`, a prompt that has no comment of a stranger.

use orc_domain::{BlockerState, WorkItem, WorkOutcome};
use orc_internal::{
    git_host::{Comment, GitHosts, HostError, Issue, Remote, Thread},
    skip_marks::JOINER,
};

use crate::{
    replica::Cluster,
    repositories::{
        RepositoryError,
        comment_text::{cut, is_written_by_orc},
        place::Place,
        restore::or_empty,
        work::{self, orders::Order},
        writers::Writers,
    },
};

/// The limit for the answers of all blockers together.
const ANSWERS_BYTES_MAX: usize = 16 * 1024;
/// The limit for all comments together.
const COMMENTS_BYTES_MAX: usize = 32 * 1024;
const ANSWERS_MAX: usize = 10;
/// No account has a space in its name.
const AGENT: &str = "You, in an earlier run,";
const LEFT_OUT: &str = "[earlier comments are left out]";
const UNREADABLE: &str = "[the comments cannot be read]";

/// Adds what the agent must know of the issue's plan and blockers.
pub(super) async fn for_work(
    cluster: &Cluster,
    hosts: &dyn GitHosts,
    remote: &Remote,
    issue: &Issue,
    item: &WorkItem,
) -> Result<String, RepositoryError> {
    let mut parts = vec![read(hosts, remote, issue, item.outcome() == Some(WorkOutcome::Unchanged)).await?];
    if let Some(link) = &item.link
        && let Some(plan) = work::item(cluster, link.parent.clone()).await?.and_then(|parent| parent.plan)
    {
        parts.push(format!(
            "The task above is one part of this requirement. Other tasks cover the rest.\n\n{}",
            plan.requirement
        ));
    }
    if let Some(plan) = &item.plan {
        parts.push(work::plan_text::describe(cluster, hosts, remote, &item.key, plan).await?);
    }
    let (team, mut answers) = (item.key.issue().and_then(|id| id.team.clone()), Vec::new());
    for blocker in
        item.ticket.blockers.iter().filter(|blocker| matches!(blocker.state, BlockerState::Landed(_)))
    {
        let Some(number) = blocker.number else { continue };
        let id = orc_domain::IssueId { team: team.clone(), number };
        let others = work::items_of_issue(cluster, item.key.repo.clone(), id).await?;
        for pull in others.iter().flat_map(|other| &other.pulls).filter(|pull| pull.merged_as.is_some()) {
            let body = or_empty(hosts.proposal(remote, pull.number).await.map(|proposal| proposal.body))?;
            answers.push(format!(
                "{} is merged already. Its pull request says:\n{}",
                blocker.name,
                without_markers(&body)
            ));
        }
    }
    parts.extend(answers.iter().map(|answer| cut(answer, ANSWERS_BYTES_MAX / answers.len())));
    // The texts that `orc` has published have these invisible characters, which an agent would copy into its code.
    Ok(parts.join("\n\n").replace(JOINER, ""))
}

/// The title, the body, and the newest comments of users with write access. With `has_answers`, the earlier answers of
/// agents are among them, because the last comment replies to one.
pub(super) async fn read(
    hosts: &dyn GitHosts,
    remote: &Remote,
    issue: &Issue,
    has_answers: bool,
) -> Result<String, HostError> {
    let place = Place { hosts, remote, thread: Thread::Issue(issue.number) };
    let mut comments = match hosts.comments(remote, place.thread, "").await {
        // A stranger must not be able to prevent a run with a flood of comments.
        Err(HostError::Invalid(_) | HostError::NotFound(_) | HostError::Permission(_)) => {
            return Ok(join(issue, &[UNREADABLE.to_owned()]));
        }
        comments => comments?,
    };
    let mut writers = Writers::default();
    let is_answer = |comment: &&mut Comment| {
        has_answers && comment.body.lines().any(|line| line.starts_with("<!-- orc "))
    };
    for answer in comments.iter_mut().rev().filter(is_answer).take(ANSWERS_MAX) {
        if place.is_insider(&answer.author).await? {
            (answer.author, answer.body) = (AGENT.to_owned(), without_markers(&answer.body).to_owned());
            writers.set(AGENT, true);
        }
    }
    comments.retain(|comment| is_of_person(comment) && !is_mere_order(comment));
    let authors = comments.iter().rev().map(|comment| comment.author.as_str()).collect();
    writers.look_up(place, authors).await?;
    Ok(join(issue, &paragraphs(&comments, &writers)))
}

fn without_markers(body: &str) -> &str {
    body.split("\n<!-- orc").next().unwrap_or_default().trim()
}

/// An agent could take `/orc stop` for its own instruction.
fn is_mere_order(comment: &Comment) -> bool {
    comment.body.split_whitespace().count() == 2
        && Order::of_comment(comment).is_some_and(|order| order != Order::Advice)
}

/// A deleted account has no name.
fn is_of_person(comment: &Comment) -> bool {
    !comment.author.is_empty() && !is_written_by_orc(&comment.body)
}

/// Oldest first. The list begins after the last comment that does not fit, or whose author `writers` lacks.
fn paragraphs(comments: &[Comment], writers: &Writers) -> Vec<String> {
    let (mut kept, mut room) = (Vec::new(), COMMENTS_BYTES_MAX);
    for comment in comments.iter().rev().filter(|comment| !writers.is_stranger(&comment.author)) {
        let paragraph = format!("{} commented:\n{}", comment.author, comment.body.trim());
        if !writers.is_known(&comment.author) || paragraph.len() > room {
            kept.push(LEFT_OUT.to_owned());
            break;
        }
        room -= paragraph.len();
        kept.push(paragraph);
    }
    kept.reverse();
    kept
}

fn join(issue: &Issue, paragraphs: &[String]) -> String {
    let mut parts = vec![issue.title.trim(), issue.body.trim_end()];
    parts.extend(paragraphs.iter().map(String::as_str));
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_comments_of_writers_are_kept() {
        let mut writers = Writers::default();
        writers.set("ann", true);
        writers.set("guest", false);
        let long = "x".repeat(COMMENTS_BYTES_MAX);
        let (one, two) = ("ann commented:\none", "ann commented:\ntwo");
        for (between, expected) in [
            (("guest", long.as_str()), vec![one, two]),
            (("ann", "Done\r\n\r\n<!-- orc 12 -->"), vec![one, two]),
            (("ann", "> <!-- orc 12 -->"), vec![one, "ann commented:\n> <!-- orc 12 -->", two]),
            (("ann", long.as_str()), vec![LEFT_OUT, two]),
            (("unknown", "text"), vec![LEFT_OUT, two]),
        ] {
            let comment = |(author, body): (&str, &str)| Comment {
                id: 1,
                author: author.to_owned(),
                body: body.to_owned(),
                at: orc_api::Timestamp(0),
            };
            let mut comments = Vec::from([("ann", "one"), between, ("ann", "two")].map(comment));
            comments.retain(is_of_person);
            assert_eq!(paragraphs(&comments, &writers), expected);
        }
    }
}
