//! One table of patterns for triggers, environments and trusted tags.

use orc_domain::{GitOrigin, Protection, RepositorySettings, Rules, Text, Trust, ref_pattern};
use serde_json::json;

use super::repositories::file;
use crate::definition::repository::Git;

/// The answers of a trigger, an environment's branches, its tags, and the trusted tags.
fn selected(rules: Rules, patterns: &[&str], name: &str) -> [bool; 4] {
    let triggers =
        file(&format!("triggers: {}", json!({"push": {"tags": patterns}})), "run: x").unwrap().triggers;
    let list: Vec<Text> = patterns.iter().copied().map(Text::from).collect();
    let protection = Protection { branches: list.clone(), tags: list.clone(), approvers: Vec::new() };
    let settings = RepositorySettings { trusted_tags: list, ..RepositorySettings::default() };
    let unnamed = GitOrigin { trust: Trust::Branch, ..GitOrigin::default() };
    let tag = GitOrigin { tag: Some(name.into()), ..unnamed.clone() };
    [
        triggers.of_change(&Git { tag: Some(name.to_owned()), ..Git::default() }).is_some(),
        protection.allows(rules, &GitOrigin { branch: Some(name.into()), ..unnamed }),
        protection.allows(rules, &tag),
        settings.trust_of(rules, &tag, false) == Trust::Trusted,
    ]
}

#[test]
fn a_pattern_selects_the_same_names_in_triggers_environments_and_trusted_tags() {
    let table: &[(&[&str], &str, &str)] = &[
        (&["release/*", "!release/draft-*"], "release/1 release/draft", "release/draft-x main"),
        (&["t*", "!t*-rc*", "t9-rc?"], "t1 t9-rc1", "t1-rc1 t9-rc10 !t1"),
        (&["v[0-9]*"], "v1.0 v9", "v va1 v[0-9]"),
        (&["v[!0-4]", "w[^a]", "x[]-]"], "v5 va wb x] x-", "v0 v4 v55 wa xa"),
        (&["v?.?"], "v1.2", "v1.22 v/.1 v."),
        (&["{main,release/{a,b*}}-x"], "main-x release/a-x release/b1-x", "main release/c-x -x"),
        (&["**", "!**/draft"], "a a/b redraft", "draft a/draft a/b/draft"),
        (&["a/**/z"], "a/z a/b/z a/b/c/z", "az a/bz"),
        (&["a,b", "c\\{", "größe-*"], "a,b c{ größe-1", "a c grosse-1"),
    ];
    for (patterns, wanted, unwanted) in table {
        assert_eq!(ref_pattern::mistake(patterns), None);
        for (names, expected) in [(wanted, true), (unwanted, false)] {
            for name in names.split(' ') {
                assert_eq!(selected(Rules::LATEST, patterns, name), [expected; 4], "{patterns:?}: {name}");
            }
        }
    }
}

#[test]
fn stored_patterns_keep_their_reach() {
    for rules in [Rules::V5, Rules::LATEST] {
        assert_eq!(selected(rules, &["release/*"], "release/a/b"), [false, true, true, true]);
        assert!(ref_pattern::selects(rules, &["a{*".into()], "a{b"));
    }
    assert_eq!(selected(Rules::V5, &["t*", "!t1"], "t1"), [false, true, true, true]);
}

#[test]
fn a_malformed_pattern_is_a_mistake() {
    for pattern in ["v[0-9", "v[9-0]", "{a,b", "a}", "a{,b}", "a\\", "v[0-9]+", "!main", &"{".repeat(2_000)] {
        assert!(ref_pattern::mistake(&[pattern]).is_some(), "{pattern}");
    }
}
