//! Recognises the checks that judge the title of a pull request, a sign-off or the messages of commits. An agent writes
//! none of these, so no round could repair them.
//!
//! No host says what a check is about, so only the usual names count. A wrong match costs a person one comment, and
//! never merges anything.

/// Each name is a sequence of whole words.
const NAMES: [&str; 14] = [
    "cla",
    "commit lint",
    "commit message",
    "commit messages",
    "commitlint",
    "conventional commits",
    "dco",
    "pr title",
    "pull request title",
    "semantic pr",
    "semantic pull request",
    "sign off",
    "signed off",
    "signoff",
];

/// `name` is that of a check, or the file of a workflow.
pub(in crate::repositories) fn is_formality(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words: Vec<&str> =
        name.split(|char: char| !char.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let padded = format!(" {} ", words.join(" "));
    NAMES.iter().any(|known| padded.contains(&format!(" {known} ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_name_a_formality() {
        for name in ["DCO", "license/cla", "Validate PR title", "pr-title.yml", "Lint / sign-off (push)"] {
            assert!(is_formality(name), "{name}");
        }
        for name in ["clang", "test (title)", "hardcoded", "semantic-release", "design offline", ""] {
            assert!(!is_formality(name), "{name}");
        }
    }
}
