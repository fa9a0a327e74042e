//! The facts that an issue states in its labels and in lines of its body.

use std::collections::BTreeSet;

use orc_domain::{Priority, RepositorySettings, Text};
use orc_internal::{commit_status::one_line, git_host::Issue};
use sha2::{Digest, Sha256};

use crate::repositories::comment_text::prose_lines;

/// The trackers' clients cut a body at the last character within this size.
const BODY_BYTES_MAX: usize = 64 << 10;
const NAME_CHARS_MAX: usize = 100;
const BRANCH_LINES_MAX: usize = 10;
const TASK_MARKER_START: &str = "<!-- orc:task ";
pub(in crate::repositories) const BLOCKED_BY: &str = "Blocked by";
pub(in crate::repositories) const PART_OF: &str = "Part of";

/// Covers all that decides what an agent gets, and where its change goes.
pub(in crate::repositories) fn digest(issue: &Issue) -> Text {
    hash(&[&issue.title, &issue.body, issue.branch.as_deref().unwrap_or_default()])
}

pub(in crate::repositories) fn hash(parts: &[&str]) -> Text {
    hex::encode(&Sha256::digest(serde_json::json!(parts).to_string())[..16]).into()
}

/// Linear's field, or the highest of labels such as `priority:high` and `Priority/High`.
pub(in crate::repositories) fn priority(issue: &Issue) -> Option<Priority> {
    let of_label = |label: &String| {
        let label = label.to_lowercase();
        priority_named(label.strip_prefix("priority")?.trim_start_matches([':', '/', '-', ' ']))
    };
    let own = issue.priority.and_then(|level| Priority::from_level(level.into()));
    own.or_else(|| issue.labels.iter().filter_map(of_label).max())
}

pub(in crate::repositories) fn priority_named(word: &str) -> Option<Priority> {
    let word = if word.eq_ignore_ascii_case("medium") { "normal" } else { word };
    Priority::ALL.into_iter().find(|(_, name)| name.eq_ignore_ascii_case(word)).map(|(priority, _)| priority)
}

/// Gitea's field, a line `Branch: release-1`, or a form's field `Branch`. Several words or differing names give a text
/// with a space. No branch has such a name, so the issue waits.
pub(in crate::repositories) fn branch(issue: &Issue) -> Option<String> {
    let (lines, mut values) = (prose_lines(&issue.body), Vec::<&str>::new());
    for (place, line) in lines.iter().enumerate() {
        let Some(rest) = rest_after(line, "Branch") else { continue };
        if rest.trim_matches([' ', ':', '*', '_']).is_empty() {
            values.extend(branches_below(line, &lines[place + 1..]));
        } else {
            values.extend(rest.trim_start_matches(['*', '_']).strip_prefix(':'));
        }
    }
    let name_in = |value: &str| value.trim_start_matches('_').replace(['`', '*'], "").trim().to_owned();
    let written = values.into_iter().map(name_in).filter(|name| !says_none(name));
    let names: BTreeSet<String> = written.chain(issue.branch.clone()).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(" and "))
}

/// The paragraph below the bare word `Branch`. Unless that is a heading, a template's next field may follow at once, so
/// only single words count.
fn branches_below<'a>(caption: &str, below: &[&'a str]) -> Vec<&'a str> {
    let is_caption = caption.trim_end().ends_with([':', '*']);
    let is_name = |value: &str| is_heading(caption) || is_caption && !value.contains([' ', ':']);
    let paragraph = below.iter().copied().skip_while(|line| is_invisible(line));
    paragraph
        .take_while(|line| !is_invisible(line) && !is_heading(line))
        .map(|line| list_item(line).unwrap_or(line).trim())
        .take_while(|value| is_name(value))
        .take(BRANCH_LINES_MAX)
        .collect()
}

#[derive(Default)]
pub(in crate::repositories) struct NamedBlockers {
    pub(in crate::repositories) numbers: BTreeSet<u64>,
    /// The references and sentences that name no issue of this tracker.
    pub(in crate::repositories) others: BTreeSet<String>,
}

/// What precedes a line of the body.
#[derive(Clone, Copy)]
enum Context {
    Other,
    /// A bare `Blocked by`.
    Caption,
    /// The same words as a heading, which is how a form writes a field. Any text below it is a value.
    Heading,
    /// The list below either of them.
    List,
    /// A line with blockers, which the next one may continue.
    Line,
}

/// What precedes the number of an issue: `#`, or a team's key and a hyphen.
pub(in crate::repositories) fn prefix_of(settings: &RepositorySettings) -> String {
    settings.linear.as_ref().map_or_else(|| "#".to_owned(), |team| format!("{}-", team.key))
}

/// Reads lines such as `Blocked by #3 and #4`, and a list or a line below a bare `Blocked by:`.
pub(in crate::repositories) fn named_blockers(issue: &Issue, prefix: &str) -> NamedBlockers {
    let (mut named, mut context) = (NamedBlockers::default(), Context::Other);
    for line in prose_lines(&issue.body) {
        let rest = rest_after(line, BLOCKED_BY).or_else(|| rest_after(line, "Blocked-by"));
        let rest = rest.map(|rest| rest.trim_matches([' ', ':', '*', '_', '.']));
        let (item, has_reference) = (list_item(line), words(line).any(is_reference));
        let begins_with_reference = words(item.unwrap_or(line)).next().is_some_and(is_reference);
        let (text, next) = match (rest, context) {
            (Some(""), _) if is_heading(line) => ("", Context::Heading),
            (Some(""), _) => ("", Context::Caption),
            (Some(rest), _) => (rest, Context::Line),
            (None, Context::Caption | Context::Heading | Context::List) if is_invisible(line) => {
                ("", context)
            }
            (None, Context::Caption | Context::Heading | Context::List) if item.is_some() => {
                (item.unwrap_or(line), Context::List)
            }
            (None, Context::List) if line.starts_with([' ', '\t']) => {
                (if has_reference { line } else { "" }, Context::List)
            }
            (None, Context::Caption) if has_reference => (line, Context::Line),
            (None, Context::Heading) if !is_heading(line) => (line, Context::Line),
            (None, Context::Line) if begins_with_reference => (line, Context::Line),
            (None, _) => ("", Context::Other),
        };
        named.add(text.trim(), prefix, &issue.url);
        context = next;
    }
    if issue.body.len() + size_of::<char>() > BODY_BYTES_MAX {
        named.others.insert("that the body may name beyond its first 64 KiB".to_owned());
    }
    named
}

impl NamedBlockers {
    fn add(&mut self, text: &str, prefix: &str, own_url: &str) {
        let references: Vec<&str> = words(text).filter(|word| is_reference(word)).collect();
        if references.is_empty() && !says_none(text) {
            self.others.insert(format!("\"{}\"", one_line(text, NAME_CHARS_MAX)));
        }
        let folder = own_url.trim_end_matches(|sign: char| sign.is_ascii_digit());
        for word in references {
            let number = match prefix {
                "#" => {
                    word.strip_prefix(prefix).or(word.strip_prefix(folder)).and_then(|rest| rest.parse().ok())
                }
                _ => word.split('/').find_map(|part| part.strip_prefix(prefix)?.parse().ok()),
            };
            match number {
                Some(number) => self.numbers.insert(number),
                None => self.others.insert(one_line(word, NAME_CHARS_MAX)),
            };
        }
    }
}

/// GitHub and Gitea write `_No response_` for a field of a form that was left empty.
fn says_none(value: &str) -> bool {
    let plain = value.trim_matches([' ', '*', '_', '.', '-']).to_lowercase();
    ["", "n/a", "no response", "none", "nothing"].contains(&plain.as_str())
}

fn is_heading(line: &str) -> bool {
    let text = line.trim_start();
    text.starts_with('#') && text.trim_start_matches('#').starts_with([' ', '\t'])
}

/// A template may have a hint between a heading and its value.
fn is_invisible(line: &str) -> bool {
    let text = line.trim();
    text.is_empty() || text.starts_with("<!--") && (text.ends_with("-->") || !text.contains("-->"))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|sign: char| !sign.is_alphanumeric() && !"#!/-_:.".contains(sign));
    parts.map(|word| word.trim_matches(['.', ':', '/', '_'])).filter(|word| !word.is_empty())
}

/// Such as `#3`, `acme/lib#3`, `!3`, `OPS-3` or an address.
fn is_reference(word: &str) -> bool {
    let start = word.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let is_team = |key: &str| {
        !key.is_empty() && key.chars().all(|sign| sign.is_ascii_uppercase() || sign.is_ascii_digit())
    };
    word.contains("://")
        || start.len() < word.len()
            && (start.ends_with(['#', '!']) || start.strip_suffix('-').is_some_and(is_team))
}

/// The rest of a line that begins with these words, also in a list, as a heading, with emphasis or after a symbol. Words
/// that are quoted, struck out or in a tag do not count.
fn rest_after<'a>(line: &'a str, words: &str) -> Option<&'a str> {
    let text = list_item(line).unwrap_or(line);
    let text = text.trim_start_matches(|sign: char| !sign.is_alphanumeric() && !"<>~`\"".contains(sign));
    let (start, rest) = text.split_at_checked(words.len())?;
    (start.eq_ignore_ascii_case(words) && !rest.starts_with(char::is_lowercase)).then(|| rest.trim())
}

/// The text of an item, without its bullet or number and its checkbox.
fn list_item(line: &str) -> Option<&str> {
    let (mark, text) = line.trim_start().split_once([' ', '\t'])?;
    let is_numbered = mark.strip_suffix(['.', ')']).is_some_and(|number| number.parse::<u32>().is_ok());
    let text = text.trim();
    let text =
        ["[ ]", "[x]", "[X]"].into_iter().find_map(|checkbox| text.strip_prefix(checkbox)).unwrap_or(text);
    (is_numbered || ["-", "*", "+"].contains(&mark)).then_some(text)
}

/// Tells the task `id` of the plan in the issue `parent` from all other issues.
pub(in crate::repositories) fn task_marker(parent: u64, id: &str) -> String {
    format!("{TASK_MARKER_START}{parent} {id} -->")
}

/// A planner has written the text, although the author is a writer.
pub(in crate::repositories) fn is_task(issue: &Issue) -> bool {
    issue.body.contains(TASK_MARKER_START)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_body(body: &str) -> Issue {
        Issue { body: body.to_owned(), ..Issue::default() }
    }

    #[test]
    fn only_a_line_that_begins_with_the_words_names_blockers() {
        for (body, prefix, expected) in [
            ("Text\r\nBlocked by #3, #12 and #3.\r\n", "#", "3 12"),
            ("- **blocked by:** #4 (needs API v2)", "#", "4"),
            ("It was blocked by #3", "#", ""),
            ("> Blocked by #3\n\n```\nBlocked by #4\n```", "#", ""),
            ("Blocked by [ENG-7](https://linear.test/ENG-7/title) #3", "ENG-", "7 #3"),
            ("Blocked by OPS-7", "ENG-", "OPS-7"),
            ("Blocked by #2 and acme/lib#3", "#", "2 acme/lib#3"),
            ("Blocked by https://host.test/a/b/issues/5.", "#", "5"),
            ("Blocked by https://host.test/a/c/issues/5", "#", "https://host.test/a/c/issues/5"),
            ("## Blocked by\n\n- #3\n* [ ] #4\n\nSee:\n- #5", "#", "3 4"),
            ("Blocked by the move", "#", "\"the move\""),
            ("Blocked by: None\nBlocked by:\n\nText", "#", ""),
            ("### Blocked by\n\n#3\n#4\n\n#5 is related", "#", "3 4"),
            ("### Blocked by\n\n_No response_", "#", ""),
            ("Blocked by:\n1. #3\n   the schema\n2) #4", "#", "3 4"),
            ("Blocked by #3,\n#4\nBlocks #5", "#", "3 4"),
            ("- [x] Blocked by #3\n1. Blocked-by: #4\n⛔ __Blocked by__ #5", "#", "3 4 5"),
            ("~~Blocked by #3~~\n<!-- Blocked by #4 -->\nBlocked bytes", "#", ""),
            ("Blöcked é", "#", ""),
            (&"log\n".repeat(1 << 14), "#", "that the body may name beyond its first 64 KiB"),
        ] {
            let issue = Issue { url: "https://host.test/a/b/issues/9".to_owned(), ..with_body(body) };
            let NamedBlockers { numbers, others } = named_blockers(&issue, prefix);
            let all: Vec<String> = numbers.iter().map(u64::to_string).chain(others).collect();
            assert_eq!(all.join(" "), expected, "{body}");
        }
    }

    #[test]
    fn a_line_names_one_branch() {
        for (body, expected) in [
            ("Branch: `release-1`\r\n", Some("release-1")),
            ("**Branch**: a\n- __Branch:__ a", Some("a")),
            ("Branch: the one of May", Some("the one of May")),
            ("Branch: a\nBranch: b", Some("a and b")),
            ("Branches: a\nBranch a\nBranch:", None),
            ("See branch: a", None),
        ] {
            assert_eq!(branch(&with_body(body)).as_deref(), expected, "{body}");
        }
    }

    #[test]
    fn the_field_of_a_form_names_the_branch() {
        for (body, expected) in [
            ("### Branch\r\n\r\nrelease-1\r\n\r\n### Steps\r\n\r\nRun", Some("release-1")),
            ("## Branch:\n<!-- Such as\nmain\n-->\n- `a`\n\nText", Some("a")),
            ("### Branch\n\na, b", Some("a, b")),
            ("### Branch\n\n- a\n- b", Some("a and b")),
            ("**Branch**\na\nVersion: 3", Some("a")),
            ("### Branch\n\n_No response_\n\n### Steps", None),
            ("### Branch\n\n### Steps\n\nRun", None),
            ("Branch:\nVersion:\n\n- Branch\n- Leaf", None),
            ("### Branch protection\n\nmain", None),
        ] {
            assert_eq!(branch(&with_body(body)).as_deref(), expected, "{body}");
        }
    }

    #[test]
    fn the_branch_of_gitea_does_not_overrule_the_body() {
        for (body, expected) in [("", "main"), ("Branch: main", "main"), ("Branch: old", "main and old")] {
            let issue = Issue { branch: Some("main".to_owned()), ..with_body(body) };
            assert_eq!(branch(&issue).as_deref(), Some(expected), "{body}");
        }
    }

    #[test]
    fn a_field_of_a_form_without_a_reference_holds_the_issue() {
        for (body, expected) in [
            ("### Blocked by\n\n12", "\"12\""),
            ("## Blocked by\n<!-- Such as #1 -->\nThe move", "\"The move\""),
            ("### Blocked by\n\nNone.", ""),
            ("### Blocked by\n\n### Related to #5\n\nText", ""),
        ] {
            let NamedBlockers { numbers, others } = named_blockers(&with_body(body), "#");
            assert_eq!((numbers.len(), String::from_iter(others).as_str()), (0, expected), "{body}");
        }
    }

    #[test]
    fn the_highest_label_sets_the_priority() {
        for (labels, expected) in [
            ("agent,priority:high", Some(Priority::High)),
            ("Priority/Medium,priority: low", Some(Priority::Normal)),
            ("high,priority:next", None),
        ] {
            let issue = Issue { labels: labels.split(',').map(str::to_owned).collect(), ..Issue::default() };
            assert_eq!(priority(&issue), expected, "{labels}");
        }
    }
}
