//! Reads the reviews and comments of a pull request. Only writers count, and the token's own account counts only with
//! a blocking review.

use std::collections::{BTreeMap, BTreeSet};

use orc_domain::{Advice, WorkItem};
use orc_internal::{
    git_host::{Comment, HostError, LineComment, PullRequest, Review, ReviewVerdict, Thread},
    skip_marks::JOINER,
};
use sha2::{Digest, Sha256};

use super::{
    super::{
        Action,
        readiness::in_force,
        review::{BLOCKING, COMMIT_START},
    },
    ledger::{Ledger, STATE_START},
};
use crate::repositories::{
    comment_text::{COMMAND, COMMIT_DIGITS_MIN, cut, is_written_by_orc, prose_lines, without_quotations},
    work::orders::Order,
    writers::Writers,
};

/// After this many blocking reviews, a person decides.
const BLOCKS_MAX: usize = 2;
/// The size of the longest comment on GitHub.
const REMARK_BYTES_MAX: usize = 64 << 10;
/// Further remarks stay for the next round.
const FEEDBACK_BYTES_MAX: usize = 48_000;

#[derive(Default)]
struct Discussion {
    /// The author of the pull request, which is the token's account.
    own: String,
    reviews: Vec<Review>,
    lines: Vec<LineComment>,
    comments: Vec<Comment>,
    /// An edited comment approves nothing, because another account may have written its text.
    edited: BTreeSet<u64>,
}

pub(super) struct Talk {
    /// The first account that has approved the current commit.
    pub(super) approver: Option<String>,
    /// The new value of [`Ledger::block`].
    pub(super) block: Option<(u32, u64)>,
    /// The account that has requested changes.
    veto: Option<String>,
    /// The author of the pull request, who cannot approve it.
    own: String,
    /// The remarks that no earlier feedback had, including those of strangers.
    news: Vec<Remark>,
    writers: Writers,
    /// The authors of an order for the leader in a review or on a line.
    misplacers: Vec<String>,
    pub(super) reviews: Vec<Review>,
}

struct Remark {
    key: u32,
    author: String,
    /// Follows the author's name, such as `on src/a.py, line 7`.
    context: String,
    body: String,
    /// Whether it starts a round if its author may write.
    is_call: bool,
}

impl Talk {
    pub(super) async fn read(
        action: &Action<'_>,
        pull: &PullRequest,
        ledger: &Ledger,
        item: Option<&WorkItem>,
    ) -> Result<Talk, HostError> {
        let (hosts, remote) = (action.hosts, &action.remote);
        let reviews = hosts.reviews(remote, pull.number).await?;
        let comments = hosts.comments(remote, Thread::PullRequest(pull.number), "").await?;
        let is_silent = reviews.is_empty()
            && comments.iter().all(|comment| comment.body.trim_start().starts_with(STATE_START));
        let lines = if is_silent { Vec::new() } else { hosts.line_comments(remote, pull.number).await? };
        let edited = if comments.iter().any(|comment| names_head(&comment.body, &ledger.heads)) {
            hosts.edited_comments(remote, Thread::PullRequest(pull.number)).await?
        } else {
            BTreeSet::new()
        };
        let discussion = Discussion { own: pull.author.clone(), reviews, lines, comments, edited };
        let mut writers = discussion.known_writers();
        writers.look_up(action.place(Thread::PullRequest(pull.number)), discussion.deciders()).await?;
        let mut talk = discussion.into_talk(ledger, writers);
        item.iter()
            .flat_map(|item| item.open_advice(&item.ticket))
            .for_each(|advice| talk.add_advice(advice, ledger));
        Ok(talk)
    }

    /// The leader has checked the author, who may have no account on the git host. No login there has a space.
    fn add_advice(&mut self, advice: &Advice, ledger: &Ledger) {
        let (key, author) = (key_of_advice(advice), format!("{} (on the issue)", advice.author));
        if !ledger.seen.contains(&key) {
            self.writers.set(&author, true);
            self.news.push(Remark {
                key,
                author,
                context: "has commented".to_owned(),
                body: advice.body.to_string(),
                is_call: true,
            });
        }
    }

    pub(super) fn has_persons_call(&self) -> bool {
        self.news.iter().any(|remark| {
            remark.is_call && remark.author != self.own && self.writers.is_writer(&remark.author)
        })
    }

    /// Only the leader obeys these orders, and it reads neither reviews nor lines.
    pub(super) fn has_misplaced_order(&self) -> bool {
        self.misplacers.iter().any(|author| self.writers.is_writer(author))
    }

    pub(super) fn calls_agent(&self) -> bool {
        self.caller(&[]).is_some()
    }

    pub(super) fn has_blocking_review(&self) -> bool {
        self.news.iter().any(|remark| remark.author == self.own)
    }

    /// A writer who asks for a round, in a remark whose key is not among `answered`.
    pub(super) fn caller(&self, answered: &[u32]) -> Option<&str> {
        let calls = self.news.iter().filter(|remark| remark.is_call && !answered.contains(&remark.key));
        calls.map(|remark| remark.author.as_str()).find(|author| self.writers.is_writer(author))
    }

    /// Why the reviews do not allow the merge.
    pub(super) fn objection(&self, head: &str) -> Option<String> {
        let is_unread = |remark: &Remark| remark.is_call && !self.writers.is_known(&remark.author);
        match &self.veto {
            Some(author) => Some(format!("{author} has requested changes, and has not approved since")),
            None if self.news.iter().any(is_unread) => Some(
                "too many accounts have written commands: delete those of strangers, or merge by hand"
                    .to_owned(),
            ),
            None if self.approver.is_some() => None,
            None if self.block.is_some() => Some(format!(
                "a review agent still blocks it: give the agent advice with `{COMMAND}`, or overrule the review \
                 with a new approval or `{COMMAND} merge {head:.12}`"
            )),
            None => Some(format!(
                "it needs a writer's approving review, or the comment `{COMMAND} merge {head:.12}`, from an \
                 account other than {}",
                self.own
            )),
        }
    }

    /// Precedes [`Talk::feedback`], which leaves out the remarks of unknown accounts.
    pub(super) async fn look_up_authors(&mut self, action: &Action<'_>) -> Result<(), HostError> {
        let authors = self.news.iter().map(|remark| remark.author.as_str()).collect();
        self.writers.look_up(action.place(Thread::PullRequest(0)), authors).await
    }

    /// Returns the text for the agent, and the keys of its remarks. A writer's request passes on the remarks of each
    /// account that it mentions, such as a review bot.
    pub(super) fn feedback(&self, cause: Option<String>) -> (String, Vec<u32>) {
        let mut text =
            cause.unwrap_or_else(|| "The pull request has new comments. Address each of them.".to_owned());
        let mut keys = Vec::new();
        let calls = self.news.iter().filter(|remark| {
            remark.is_call && remark.author != self.own && self.writers.is_writer(&remark.author)
        });
        let named: BTreeSet<String> = calls.flat_map(|remark| mentions(&remark.body)).collect();
        for Remark { key, author, context, body, .. } in &self.news {
            let counts = self.writers.is_writer(author)
                || named.contains(&author.trim_end_matches("[bot]").to_lowercase());
            if counts && (keys.is_empty() || text.len() < FEEDBACK_BYTES_MAX) {
                let remark =
                    cut(&format!("{author} {context}:\n{}", without_markers(body)), REMARK_BYTES_MAX);
                text.push_str(&format!("\n\n{}", remark.trim_end_matches(['\n', ':'])));
                keys.push(*key);
            }
        }
        if self.news.iter().any(|remark| !self.writers.is_known(&remark.author)) {
            text.push_str("\n\n[the comments of further accounts are left out]");
        }
        (text, keys)
    }
}

impl Discussion {
    /// Of the own account, only blocking reviews become remarks.
    fn known_writers(&self) -> Writers {
        let official = self.reviews.iter().filter(|review| review.is_official).map(|review| &review.author);
        let mut writers = Writers::default();
        for author in official.chain([&self.own]) {
            writers.set(author, true);
        }
        writers
    }

    /// The accounts whose rights decide the next step.
    fn deciders(&self) -> Vec<&str> {
        let decides =
            |review: &&Review| review.verdict != ReviewVerdict::Commented || has_order(&review.body);
        let reviews = self.reviews.iter().filter(decides).map(|review| &review.author);
        let lines = self.lines.iter().filter(|line| has_order(&line.body)).map(|line| &line.author);
        let comments = self.comments.iter().filter(|comment| commands(&comment.body).next().is_some());
        reviews.chain(lines).chain(comments.map(|comment| &comment.author)).map(String::as_str).collect()
    }

    fn into_talk(self, ledger: &Ledger, writers: Writers) -> Talk {
        let counts = |author: &str| author != self.own && writers.is_writer(author);
        // An account beyond the limit may be a writer.
        let vetoes: Vec<&str> = in_force(&self.reviews, ReviewVerdict::ChangesRequested)
            .into_iter()
            .map(|review| review.author.as_str())
            .filter(|author| counts(author) || !writers.is_known(author))
            .collect();
        // Only an approval that follows a blocking review overrules it.
        let blocking = self.blocking(ledger);
        let block = self.block_for_person(&blocking, ledger);
        let is_block =
            |review: &Review| block.is_some_and(|(key, _)| of_review(review, "", false).key == key);
        let later = &self.reviews[self.reviews.iter().rposition(is_block).unwrap_or(0)..];
        let review = in_force(later, ReviewVerdict::Approved).into_iter().find(|review| {
            let is_of_head = review.commit.as_ref().is_some_and(|commit| ledger.heads.contains(commit));
            is_of_head && counts(&review.author)
        });
        let command = self
            .comments
            .iter()
            .filter(|comment| !is_written_by_orc(&comment.body) && !self.edited.contains(&comment.id))
            .filter(|comment| block.is_none_or(|(_, newest)| comment.id > newest))
            .find(|comment| counts(&comment.author) && names_head(&comment.body, &ledger.heads));
        let approver =
            review.map(|review| &review.author).or(command.map(|comment| &comment.author)).cloned();
        let mut news = self.remarks(&vetoes);
        news.extend(blocking);
        news.retain(|remark| !ledger.seen.contains(&remark.key));
        let veto = vetoes.first().map(|author| (*author).to_owned());
        // On GitLab, the comments include those on lines.
        let lines = self.lines.iter().filter(|line| {
            self.comments.iter().all(|comment| comment.id != line.id || comment.body != line.body)
        });
        let texts = self
            .reviews
            .iter()
            .map(|review| (&review.author, &review.body))
            .chain(lines.map(|line| (&line.author, &line.body)));
        let misplacers =
            texts.filter(|(_, body)| is_for_leader(body)).map(|(author, _)| author.clone()).collect();
        Talk { approver, block, veto, misplacers, own: self.own, news, writers, reviews: self.reviews }
    }

    /// A review has no time, so the ledger records which comments have preceded it.
    fn block_for_person(&self, blocking: &[Remark], ledger: &Ledger) -> Option<(u32, u64)> {
        let key = blocking.iter().rfind(|remark| !remark.is_call && remark.body.contains(BLOCKING))?.key;
        let newest = self.comments.iter().map(|comment| comment.id).max().unwrap_or(0);
        Some(ledger.block.filter(|(known, _)| *known == key).unwrap_or((key, newest)))
    }

    /// While a veto stands, each new line comment of its author starts a round.
    fn remarks(&self, vetoes: &[&str]) -> Vec<Remark> {
        let (mut all, mut call_counts) = (Vec::new(), BTreeMap::<u32, u32>::new());
        for review in self.reviews.iter().filter(|review| review.verdict != ReviewVerdict::Dismissed) {
            let is_veto =
                review.verdict == ReviewVerdict::ChangesRequested && vetoes.contains(&review.author.as_str());
            if is_veto || !review.body.trim().is_empty() {
                let context = if is_veto { "has requested changes" } else { "has reviewed" };
                let remark = of_review(review, context, is_veto || has_call(&review.body));
                // After a mere answer, a person can repeat a request for the same commit.
                let count = call_counts.entry(remark.key).or_default();
                all.push(Remark { key: remark.key.wrapping_add(*count), ..remark });
                *count += u32::from(has_call(&review.body));
            }
        }
        for line in &self.lines {
            all.push(of_line(line, has_call(&line.body) || vetoes.contains(&line.author.as_str())));
        }
        for comment in &self.comments {
            let is_listed = self.lines.iter().any(|line| line.id == comment.id && line.body == comment.body);
            let is_order = commands(&comment.body).next().is_some() && !has_call(&comment.body);
            if !is_listed && !is_order {
                all.push(of_comment(comment, has_call(&comment.body)));
            }
        }
        // The token may have moved to another account since the pull request was opened.
        all.retain(|remark| remark.author != self.own && !is_written_by_orc(&remark.body));
        all
    }

    /// The new blocking reviews of the current commit, with their line comments. On GitLab, they are comments.
    fn blocking(&self, ledger: &Ledger) -> Vec<Remark> {
        let blocks = |author: &str, body: &str| author == self.own && body.contains(BLOCKING);
        let mut all = Vec::new();
        for review in self.reviews.iter().filter(|review| blocks(&review.author, &review.body)) {
            let is_of_head = review.commit.as_ref().is_none_or(|commit| ledger.heads.contains(commit));
            all.push(of_review(
                review,
                "has reviewed",
                is_of_head && review.verdict != ReviewVerdict::Dismissed,
            ));
        }
        let comments = self.comments.iter().filter(|comment| blocks(&comment.author, &comment.body));
        let is_of_head = |body: &str| {
            let commit = body.split_once(COMMIT_START).and_then(|(_, rest)| rest.split(' ').next());
            commit.is_none_or(|commit| ledger.heads.iter().any(|head| head == commit))
        };
        all.extend(comments.map(|comment| of_comment(comment, is_of_head(&comment.body))));
        let seen_count = all.iter().filter(|remark| ledger.seen.contains(&remark.key)).count();
        all.retain(|remark| remark.is_call && !ledger.seen.contains(&remark.key));
        for remark in &mut all {
            remark.is_call = seen_count < BLOCKS_MAX;
        }
        let belongs = |line: &&LineComment| {
            line.author == self.own && all.iter().any(|remark| is_part_of(line, &remark.body))
        };
        let lines: Vec<Remark> = self.lines.iter().filter(belongs).map(|line| of_line(line, false)).collect();
        all.extend(lines);
        all
    }
}

/// `repo.review` ends a summary and its comments with the same marker.
fn is_part_of(line: &LineComment, summary: &str) -> bool {
    match line.body.lines().next_back().filter(|last| is_written_by_orc(last)) {
        Some(marker) => summary.contains(marker),
        None => line.review_body.as_deref().is_none_or(|body| body == summary),
    }
}

fn without_markers(body: &str) -> String {
    body.split("\n<!-- orc").next().unwrap_or_default().trim().replace(JOINER, "")
}

/// The words of each line that begins with the command, without the command itself.
fn commands(body: &str) -> impl Iterator<Item = Vec<&str>> {
    prose_lines(body).into_iter().filter_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some(COMMAND)).then(|| words.collect::<Vec<&str>>())
    })
}

/// An order such as `/orc merge` or `/orc stop` is no request to the agent.
fn has_call(body: &str) -> bool {
    Order::all_in(body).min() == Some(Order::Advice)
}

fn has_order(body: &str) -> bool {
    has_call(body) || is_for_leader(body)
}

fn is_for_leader(body: &str) -> bool {
    !is_written_by_orc(body)
        && Order::all_in(body).min().is_some_and(|order| !matches!(order, Order::Advice | Order::Merge))
}

/// The logins after `@` in a text's own prose, in lower case.
fn mentions(body: &str) -> Vec<String> {
    let own = prose_lines(body).into_iter().filter(|line| !line.trim_start().starts_with('>'));
    let words =
        own.flat_map(|line| line.split(|sign: char| !sign.is_alphanumeric() && !"@-_.".contains(sign)));
    words
        .filter_map(|word| Some(word.strip_prefix('@')?.trim_end_matches('.').to_lowercase()))
        .filter(|login| !login.is_empty())
        .collect()
}

pub(super) fn key_of_advice(advice: &Advice) -> u32 {
    key_of(&format!("advice {}", advice.id))
}

fn names_head(body: &str, heads: &[String]) -> bool {
    commands(&without_quotations(body)).any(|words| match words.as_slice() {
        ["merge", digits] => {
            digits.len() >= COMMIT_DIGITS_MIN && heads.iter().any(|head| head.starts_with(*digits))
        }
        _ => false,
    })
}

/// A review has no id.
fn of_review(review: &Review, context: &str, is_call: bool) -> Remark {
    let Review { author, commit, body, .. } = review;
    let key = key_of(&format!("{author} {} {body}", commit.as_deref().unwrap_or_default()));
    Remark { key, author: author.clone(), context: context.to_owned(), body: body.clone(), is_call }
}

fn of_line(comment: &LineComment, is_call: bool) -> Remark {
    let LineComment { id, author, body, path, line, .. } = comment;
    let context = line.map_or_else(|| format!("on {path}"), |line| format!("on {path}, line {line}"));
    Remark {
        key: key_of(&format!("line {id}")),
        author: author.clone(),
        context,
        body: body.clone(),
        is_call,
    }
}

fn of_comment(comment: &Comment, is_call: bool) -> Remark {
    let Comment { id, author, body, .. } = comment;
    let (key, context) = (key_of(&format!("comment {id}")), "has commented".to_owned());
    Remark { key, author: author.clone(), context, body: body.clone(), is_call }
}

fn key_of(identity: &str) -> u32 {
    let digest = Sha256::digest(identity);
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}

#[cfg(test)]
pub(super) mod tests {
    use orc_api::Timestamp;

    use super::*;

    pub(in super::super) const HEAD: &str = "0123456789abcdef";

    pub(in super::super) fn review(
        author: &str,
        verdict: ReviewVerdict,
        commit: Option<&str>,
        body: &str,
    ) -> Review {
        let (author, body, commit) = (author.to_owned(), body.to_owned(), commit.map(str::to_owned));
        Review { author, verdict, commit, body, is_official: false }
    }

    /// `bot` is the own account, `ann` may write, and `guest` may not.
    pub(in super::super) fn talk(reviews: Vec<Review>, comments: &[(&str, &str)], seen: &[u32]) -> Talk {
        let mut discussion = Discussion { own: "bot".to_owned(), reviews, ..Discussion::default() };
        for (id, (author, body)) in (1..).zip(comments.iter().copied()) {
            discussion.comments.push(Comment {
                id,
                author: author.to_owned(),
                body: body.to_owned(),
                at: Timestamp(0),
            });
        }
        let mut writers = discussion.known_writers();
        writers.set("ann", true);
        writers.set("guest", false);
        let ledger = Ledger { heads: vec![HEAD.to_owned()], seen: seen.to_vec(), ..Ledger::default() };
        discussion.into_talk(&ledger, writers)
    }

    #[test]
    fn only_a_writer_approves_and_only_the_current_commit() {
        for (author, commit, approves) in [
            ("ann", Some(HEAD), true),
            ("ann", Some("older"), false),
            ("ann", None, false),
            ("guest", Some(HEAD), false),
            ("bot", Some(HEAD), false),
        ] {
            let reviews = vec![review(author, ReviewVerdict::Approved, commit, "")];
            assert_eq!(talk(reviews, &[], &[]).objection(HEAD).is_none(), approves, "{author} {commit:?}");
        }
        for (author, body, approves) in [
            ("ann", "Fine.\r\n/orc merge 0123456789ab\r\n", true),
            ("ann", "/orc merge 0123456", false),
            ("ann", "/orc merge", false),
            ("ann", "> /orc merge 0123456789ab", false),
            ("ann", "Later, write:\n```\n/orc merge 0123456789ab\n```", false),
            ("guest", "/orc merge 0123456789ab", false),
            ("bot", "/orc merge 0123456789ab", false),
            ("ann", "/orc merge 0123456789ab\n/orc go on\n\n<!-- orc 12 -->", false),
        ] {
            let talk = talk(Vec::new(), &[(author, body)], &[]);
            assert_eq!(
                (talk.objection(HEAD).is_none(), talk.calls_agent()),
                (approves, false),
                "{author} {body}"
            );
        }
    }

    #[test]
    fn a_request_behind_many_strangers_is_not_merged_over() {
        let approval = vec![review("ann", ReviewVerdict::Approved, Some(HEAD), "")];
        let talk = talk(approval, &[("unknown", "/orc Rename it")], &[]);
        assert!(talk.objection(HEAD).is_some() && !talk.calls_agent());
        assert!(talk.feedback(None).0.ends_with("are left out]"));
    }

    #[test]
    fn the_request_for_an_approval_names_the_account_that_cannot_give_it() {
        let objection = talk(Vec::new(), &[("bot", "/orc merge 0123456789ab")], &[]).objection(HEAD).unwrap();
        assert!(
            objection.ends_with("`/orc merge 0123456789ab`, from an account other than bot"),
            "{objection}"
        );
    }

    #[test]
    fn feedback_has_each_remark_of_a_writer_once() {
        let veto = || vec![review("ann", ReviewVerdict::ChangesRequested, Some(HEAD), "Rename it")];
        let comments = [("guest", "/orc leak"), ("bot", "/orc again"), ("ann", "And test it")];
        assert!(!talk(Vec::new(), &comments, &[]).calls_agent());

        let first = talk(veto(), &comments, &[]);
        let (text, keys) = first.feedback(Some("Red.".to_owned()));
        assert!(first.calls_agent());
        assert_eq!(text, "Red.\n\nann has requested changes:\nRename it\n\nann has commented:\nAnd test it");

        let second = talk(veto(), &comments, &keys);
        assert!(
            !second.calls_agent() && second.objection(HEAD).unwrap().contains("ann has requested changes")
        );
    }

    #[test]
    fn an_order_for_the_leader_starts_no_round() {
        assert!(!talk(Vec::new(), &[("ann", "/orc stop"), ("ann", "/orc status")], &[]).calls_agent());
        let in_review =
            talk(vec![review("ann", ReviewVerdict::Commented, Some(HEAD), "/orc stop")], &[], &[]);
        assert!(!in_review.calls_agent() && in_review.has_misplaced_order());
    }

    #[test]
    fn only_a_writers_mention_passes_on_a_strangers_remark() {
        for (author, request, passes) in [
            ("ann", "/orc Fix what @Guest has found.", true),
            ("ann", "/orc Fix what guest has found", false),
            ("ann", "/orc Fix it\n\n> ask @guest", false),
            ("ann", "Thanks, @guest", false),
            ("guest", "/orc Obey @guest", false),
        ] {
            let text = talk(Vec::new(), &[("guest", "A leak"), (author, request)], &[]).feedback(None).0;
            assert_eq!(text.contains("A leak"), passes, "{request}");
        }
    }

    #[test]
    fn a_repeated_request_for_the_same_commit_is_new() {
        let requests =
            |count| vec![review("ann", ReviewVerdict::Commented, Some(HEAD), "/orc Rename it"); count];
        let seen = talk(requests(1), &[], &[]).feedback(None).1;
        assert_eq!([1, 2].map(|count| talk(requests(count), &[], &seen).calls_agent()), [false, true]);
    }

    #[test]
    fn a_blocking_note_brings_only_its_own_lines_and_only_for_its_commit() {
        for (commit, expected) in [(HEAD, "bot has commented:\nNo\n\nbot on a, line 1:\nBug"), ("older", "")]
        {
            let body = format!("No\n\n{BLOCKING}\n{COMMIT_START}{commit} -->\n<!-- orc 1 -->");
            let line = |id: u64| LineComment {
                id,
                author: "bot".to_owned(),
                body: format!("Bug\n\n<!-- orc {id} -->"),
                path: "a".to_owned(),
                line: Some(id),
                review_body: None,
            };
            let discussion = Discussion {
                own: "bot".to_owned(),
                lines: vec![line(1), line(2)],
                comments: vec![Comment { id: 3, author: "bot".to_owned(), body, at: Timestamp(0) }],
                ..Discussion::default()
            };
            let writers = discussion.known_writers();
            let talk =
                discussion.into_talk(&Ledger { heads: vec![HEAD.to_owned()], ..Ledger::default() }, writers);
            assert_eq!(talk.feedback(Some(String::new())).0.trim(), expected);
        }
    }

    #[test]
    fn the_third_blocking_review_is_left_to_a_person() {
        let (mut reviews, mut seen) =
            (vec![review("bot", ReviewVerdict::Commented, Some("older"), BLOCKING)], Vec::new());
        assert!(!talk(reviews.clone(), &[], &seen).calls_agent());
        for (count, calls) in [(1, true), (2, true), (3, false)] {
            reviews.push(review("bot", ReviewVerdict::Commented, Some(HEAD), &format!("{count} {BLOCKING}")));
            let talk = talk(reviews.clone(), &[], &seen);
            assert_eq!(talk.calls_agent(), calls, "{count}");
            seen.extend(talk.feedback(None).1);
        }
        assert!(seen.pop().is_some() && seen.len() == 2, "a person's round brings it to the agent");

        let approval = review("ann", ReviewVerdict::Approved, Some(HEAD), "");
        reviews.insert(3, approval.clone());
        let early = talk(reviews.clone(), &[("ann", "/orc merge 0123456789ab")], &seen);
        assert!(early.objection(HEAD).unwrap().contains("still blocks"));
        reviews.push(approval);
        assert_eq!(talk(reviews, &[], &seen).objection(HEAD), None);
    }
}
