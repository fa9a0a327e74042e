//! Builds `trigger.issue.text`, a prompt that has no comment of a stranger.

use orc_internal::git_host::{Comment, GitHosts, HostError, Issue, Remote, Thread};

use crate::repositories::{comment_text::is_written_by_orc, writers::Writers};

/// The limit for all comments together.
const COMMENTS_BYTES_MAX: usize = 32 * 1024;
const LEFT_OUT: &str = "[earlier comments are left out]";
const UNREADABLE: &str = "[the comments cannot be read]";

/// The title, the body, and the newest comments of users with write access.
pub(super) async fn read(hosts: &dyn GitHosts, remote: &Remote, issue: &Issue) -> Result<String, HostError> {
    let mut comments = match hosts.comments(remote, Thread::Issue(issue.number), "").await {
        // A stranger must not be able to prevent a run with a flood of comments.
        Err(HostError::Invalid(_) | HostError::NotFound(_) | HostError::Permission(_)) => {
            return Ok(join(issue, &[UNREADABLE.to_owned()]));
        }
        comments => comments?,
    };
    comments.retain(is_of_person);
    let mut writers = Writers::default();
    let authors = comments.iter().rev().map(|comment| comment.author.as_str()).collect();
    writers.look_up(hosts, remote, authors).await?;
    Ok(join(issue, &paragraphs(&comments, &writers)))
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
