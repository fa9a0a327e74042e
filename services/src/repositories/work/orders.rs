//! Reads what a comment with `/orc` asks for.

use orc_internal::git_host::{Comment, HostError};

use crate::repositories::{
    comment_text::{COMMAND, is_written_by_orc, prose_lines, without_quotations},
    place::Place,
};

/// Of two orders in one comment, the earlier variant counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::repositories) enum Order {
    Stop,
    /// Any other text is meant for the agent.
    Advice,
    Retry,
    Start,
    Approve,
    Merge,
    Status,
}

/// The comments with an order after the id `heard`, oldest first. Those of strangers are included.
pub(in crate::repositories) async fn after(
    place: Place<'_>,
    heard: Option<u64>,
) -> Result<Vec<(Comment, Order)>, HostError> {
    let mut all = place.hosts.comments(place.remote, place.thread, COMMAND).await?;
    all.retain(|comment| Some(comment.id) > heard);
    all.sort_by_key(|comment| comment.id);
    Ok(all
        .into_iter()
        .filter_map(|comment| Order::of_comment(&comment).map(|order| (comment, order)))
        .collect())
}

impl Order {
    pub(in crate::repositories) fn of_comment(comment: &Comment) -> Option<Order> {
        Order::all_in(&comment.body).min().filter(|_| !is_written_by_orc(&comment.body))
    }

    /// One for each line that begins with the command.
    pub(in crate::repositories) fn all_in(body: &str) -> impl Iterator<Item = Order> {
        let lines = prose_lines(body).into_iter().map(|line| line.split_whitespace().collect::<Vec<&str>>());
        lines.filter_map(|words| Some(Order::of_words(words.strip_prefix(&[COMMAND])?)))
    }

    /// Whether this order of the comment releases work, and stands only directly below a quoted line.
    pub(in crate::repositories) fn may_be_quoted(self, body: &str) -> bool {
        let own = without_quotations(body);
        matches!(self, Order::Retry | Order::Start | Order::Approve | Order::Merge)
            && Order::all_in(&own).all(|order| order != self)
    }

    /// `/orc stop using tabs` is advice, and `/orc stop, this is wrong` is not.
    fn of_words(words: &[&str]) -> Order {
        let plain =
            |word: &str| word.trim_end_matches(|sign: char| sign.is_ascii_punctuation()).to_lowercase();
        let is_filler = |word: &&str| ["", "please", "now"].contains(&plain(word).as_str());
        let Some((first, rest)) = words.split_first() else { return Order::Advice };
        let is_alone = rest.iter().all(is_filler);
        // Any symbol ends the clause of a stop. After `approve`, an emoji could mean the opposite.
        let verb = first.trim_end_matches(|sign: char| !sign.is_alphanumeric());
        let ends_clause = verb.len() < first.len()
            || rest.first().is_none_or(|next| is_filler(next) || !next.contains(char::is_alphanumeric));
        match plain(first).as_str() {
            _ if verb.eq_ignore_ascii_case("stop") && ends_clause => Order::Stop,
            "retry" if is_alone => Order::Retry,
            "start" if is_alone => Order::Start,
            "approve" if is_alone => Order::Approve,
            "status" if is_alone => Order::Status,
            "merge" if rest.len() <= 1 && *first == "merge" => Order::Merge,
            _ => Order::Advice,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Order::*, *};

    #[test]
    fn a_word_is_an_order_unless_a_sentence_follows() {
        for (body, expected) in [
            ("/orc stop", Some(Stop)),
            ("Enough.\r\n/orc STOP!\r\n", Some(Stop)),
            ("/orc stop, this is wrong", Some(Stop)),
            ("/orc stop - wrong issue", Some(Stop)),
            ("/orc Rename it\n/orc stop please", Some(Stop)),
            ("/orc stop using tabs", Some(Advice)),
            ("/orc retry.", Some(Retry)),
            ("/orc retry the request after a 503", Some(Advice)),
            ("/orc start", Some(Start)),
            ("/orc approve", Some(Approve)),
            ("/orc approve, but rename the first", Some(Advice)),
            ("/orc merge 0123456789ab", Some(Merge)),
            ("/orc status?", Some(Status)),
            ("/orc\nBlue", Some(Advice)),
            ("> /orc stop\n\n```\n/orc stop\n```\n/orchid", None),
            ("/orc approve\n\n<!-- orc 12 -->", None),
        ] {
            let comment =
                Comment { id: 1, author: String::new(), body: body.to_owned(), at: orc_api::Timestamp(0) };
            assert_eq!(Order::of_comment(&comment), expected, "{body}");
        }
    }

    #[test]
    fn a_stop_before_a_long_dash_or_an_emoji_is_no_advice() {
        for body in ["/orc stop — wrong issue", "/orc stop 🛑", "/orc stop…", "/orc stop。"] {
            assert_eq!(Order::all_in(body).min(), Some(Stop), "{body}");
        }
        assert_eq!(Order::all_in("/orc approve 👎").min(), Some(Advice));
    }

    #[test]
    fn an_approval_directly_below_a_quoted_line_is_in_doubt() {
        for (body, order, expected) in [
            ("> A guest wrote:\n/orc approve", Approve, true),
            ("Look:\r\n> > a\r\n> b\r\nc\r\n/orc start\r\n\r\nOdd", Start, true),
            ("> The plan\n\n/orc approve", Approve, false),
            ("> The plan\r\n\r\n/orc approve", Approve, false),
            ("/orc retry\n> It has failed", Retry, false),
            ("> A guest wrote:\n/orc merge 0123456789ab", Merge, true),
            ("> The plan\n/orc stop", Stop, false),
            ("> The plan\n/orc Split it", Advice, false),
        ] {
            assert_eq!(
                (Order::all_in(body).min(), order.may_be_quoted(body)),
                (Some(order), expected),
                "{body}"
            );
        }
    }
}
