//! Prepares the texts that the token's account publishes. A stranger's issue or pull request can dictate them.

use orc_internal::skip_marks::{JOINER, disarm};
use serde_json::{Map, Value};

use crate::render::masks::RunMasks;

/// The defaults of Gitea, GitHub and GitLab.
const KEYWORDS: &str = "close closes closed closing fix fixes fixed fixing resolve resolves resolved resolving \
                        implement implements implemented implementing reopen reopens reopened";
const REFERENCE_BYTES_MAX: usize = 1_000;

/// Hides masked values in the arguments that appear on the host.
pub(super) fn hide_masks(masks: &RunMasks, arguments: &mut Map<String, Value>) {
    for (name, value) in arguments {
        match (name.as_str(), value) {
            ("title" | "body" | "summary" | "path", Value::String(text)) => masks.hide_in_texts([text]),
            ("comments" | "tasks", Value::Array(comments)) => {
                for comment in comments.iter_mut().filter_map(Value::as_object_mut) {
                    hide_masks(masks, comment);
                }
            }
            _ => {}
        }
    }
}

/// The result holds no marker, so it is neither a ledger nor a blocking review.
pub(super) fn defused(text: &str) -> String {
    text.replace("<!-- orc", "&lt;!-- orc")
}

/// The result also closes no issue, skips no tests, and has no mention outside backticks. People copy the code between
/// those.
pub(in crate::repositories) fn inert(text: &str) -> String {
    let text = disarm(&defused(text.trim()));
    let (mut result, mut rest, mut is_code) = (String::new(), text.as_str(), false);
    for piece in text.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
        let is_keyword = KEYWORDS.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(word));
        let start = result.len();
        result.push_str(piece);
        if is_keyword && begins_with_reference(&rest[word.len()..]) {
            result.insert(start + 1, JOINER);
        }
        rest = &rest[piece.len()..];
        if piece.ends_with('`') {
            is_code = !is_code && rest.contains('`');
        } else if piece == "@" && !is_code {
            result.push(JOINER);
        }
    }
    result
}

/// Such as `: #7`, ` issue a/b#7`, ` GH-7`, or the address of an issue.
fn begins_with_reference(text: &str) -> bool {
    let words = text[..text.floor_char_boundary(REFERENCE_BYTES_MAX)].split_whitespace();
    let first = words
        .map(str::as_bytes)
        .find(|word| word.iter().any(u8::is_ascii_alphanumeric) && !matches!(*word, b"issue" | b"issues"));
    first.is_some_and(|word| {
        word.windows(2).any(|pair| b"#!-/".contains(&pair[0]) && pair[1].is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use orc_domain::Json;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_closes_no_issue_and_mentions_no_account() {
        for expected in [
            "F~ixes #7, **c~loses**: a/b#8 and r~esolved issue https://host.test/a/b/-/issues/9",
            "Done [~skip ci]",
            "é f~ix:#7, prefix #8, fixed the bug #9",
            "@~all (@~ann) ann@host.test `@property`\n```\n@cache\n```\n` @~bot",
        ] {
            assert_eq!(inert(&expected.replace('~', "")).replace(JOINER, "~"), expected);
        }
    }

    #[test]
    fn only_published_arguments_lose_their_masked_values() {
        let with = |text: &str| json!({"title": text, "summary": text, "comments": [{"body": text}], "change": {"base": "t0ken"}});
        let mut arguments = with("t0ken");
        hide_masks(&RunMasks::new(&[Json::from(r#""t0ken""#)]), arguments.as_object_mut().unwrap());
        assert_eq!(arguments, with("***"));
    }
}
