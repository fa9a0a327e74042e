//! Disarms the marks that keep CI systems from testing a commit. The title and the description of a pull request become
//! the message of its squash or merge, where such a mark would leave the default branch untested.

/// Invisible, but a host does not recognize a word that has it.
pub const JOINER: char = '\u{2060}';
/// No mark has more bytes between its brackets.
const MARK_BYTES_MAX: usize = 40;
/// GitHub's trailer, and the mark of Azure Pipelines.
const BARE_MARKS: [&str; 2] = ["skip-checks:", "***no_ci***"];

/// Puts the [`JOINER`] after the first character of each mark, such as `[skip ci]`.
#[must_use]
pub fn disarm(text: &str) -> String {
    let (lower, mut result) = (text.to_ascii_lowercase(), String::with_capacity(text.len()));
    for (at, letter) in text.char_indices() {
        result.push(letter);
        if begins_with_mark(&lower[at..]) {
            result.push(JOINER);
        }
    }
    result
}

/// Many systems also have a mark with their own name, such as `[skip actions]` or `[travis skip]`.
fn begins_with_mark(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('[') else {
        return BARE_MARKS.iter().any(|mark| text.starts_with(*mark));
    };
    let Some((inner, _)) = rest[..rest.floor_char_boundary(MARK_BYTES_MAX + 1)].split_once(']') else {
        return false;
    };
    let spaced = inner.replace(['-', '_'], " ");
    let is_about_ci = ["skip ci", "ci skip", "no ci"].contains(&spaced.as_str());
    !inner.starts_with(JOINER) && (is_about_ci || inner.starts_with("skip ") || inner.ends_with(" skip"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_turns_off_no_tests() {
        for expected in [
            "Fix [~Skip CI], [~ci skip] and [~no ci]",
            "é [~skip actions] [~actions skip] [~skip orc] [~ci-skip] [~skip_ci] *~**NO_CI***",
            "Done\n\n\ns~kip-checks: true",
            "[ui] Skip `#[serde(skip)]` and `rows[skip_count]` [skip",
        ] {
            let disarmed = disarm(&expected.replace('~', ""));
            assert_eq!(disarmed.replace(JOINER, "~"), expected);
            assert_eq!(disarm(&disarmed), disarmed);
        }
    }
}
