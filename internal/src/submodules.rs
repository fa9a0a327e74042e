//! Matches the paths of repositories with the patterns of `--grant-submodules`. A worker chooses the submodules that
//! it asks a node for, and the node checks each path again.

use crate::wildcard::matches;

const PATH_BYTES_MAX: usize = 255;

/// Whether the text is a path whose parts may have a `*`, except for the owner.
#[must_use]
pub fn is_pattern(text: &str) -> bool {
    let has_owner = text.split_once('/').is_some_and(|(owner, _)| !owner.contains('*'));
    has_owner && !text.contains("**") && is_path(&text.replace('*', "x"))
}

/// A `*` matches within one part of the path. Gitea, GitHub and GitLab all ignore case.
#[must_use]
pub fn is_granted(patterns: &[impl AsRef<str>], path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    let covers = |pattern: &str| {
        pattern.split('/').count() == path.split('/').count()
            && pattern.split('/').zip(path.split('/')).all(|(pattern, part)| matches(pattern, part))
    };
    is_path(&path) && patterns.iter().any(|pattern| covers(&pattern.as_ref().to_ascii_lowercase()))
}

/// The path becomes part of an address that gets the token. On GitLab, `-` and `.git` end the path of a project.
fn is_path(text: &str) -> bool {
    let is_part = |part: &str| {
        part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
            && !matches!(part, "" | "." | ".." | "-")
            && !part.to_ascii_lowercase().ends_with(".git")
    };
    text.len() <= PATH_BYTES_MAX && text.split('/').all(is_part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_covers_only_the_paths_that_it_names() {
        for (pattern, path, expected) in [
            ("acme/lib", "acme/lib", true),
            ("Acme/lib", "acme/LIB", true),
            ("acme/lib", "acme/library", false),
            ("acme/*", "acme/lib.js", true),
            ("acme/*", "acme-labs/lib", false),
            ("acme/*", "acme/group/lib", false),
            ("acme/*/*", "acme/group/lib", true),
            ("acme/lib-*-v*.js", "acme/lib-a-v1.js", true),
            ("acme/lib-*-v*.js", "acme/lib-a.js", false),
            ("acme/a*a", "acme/a", false),
        ] {
            assert_eq!(is_granted(&[pattern], path), expected, "{pattern} {path}");
        }
    }

    #[test]
    fn a_wildcard_matches_nothing_that_changes_the_address() {
        for rest in
            ["", "..", "../other", "%2e%2e", "a%2fb", "a\\b", "a?b", "a#b", "a b", "a/-", "a.GIT/b", "ä", "*"]
        {
            assert!(!is_granted(&["acme/*", "acme/*/*"], &format!("acme/{rest}")), "{rest}");
        }
    }

    #[test]
    fn a_pattern_names_its_owner() {
        assert!(["acme/lib", "acme/*", "acme/group/lib-*"].into_iter().all(is_pattern));
        for text in ["", "acme", "*/lib", "acme/**", "acme/../a", "/acme/a", "acme/a.git", "https://host/a/b"]
        {
            assert!(!is_pattern(text), "{text}");
        }
    }
}
