//! Names the stored patterns of branches and tags that do not select what they seem to.

use futures::future::try_join_all;
use orc_client::{Client, Error, wire::PageQuery};
use orc_domain::{Feature, ref_pattern};

use super::checks::{Finding, Severity};

pub(super) async fn check(client: &Client, rules: u32) -> Result<Vec<Finding>, Error> {
    let (repos, mut query, mut findings) = (client.repos(), PageQuery::default(), Vec::new());
    if rules < Feature::REPOSITORIES.rules_min.number() {
        return Ok(findings);
    }
    loop {
        let page = repos.list(&query).await?;
        let environments = try_join_all(page.items.iter().map(|repo| repos.environments(&repo.name))).await?;
        for (repo, environments) in page.items.iter().zip(environments) {
            findings.extend(finding(rules, &format!("orc repo set {} --tags", repo.name), &repo.tags));
            for row in environments.items {
                let command = format!("orc repo env set {} {}", repo.name, row.name);
                findings.extend(finding(rules, &format!("{command} --branches"), &row.branches));
                findings.extend(finding(rules, &format!("{command} --tags"), &row.tags));
            }
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(findings);
        }
    }
}

/// `command` changes the list.
fn finding(rules: u32, command: &str, patterns: &[String]) -> Option<Finding> {
    let (message, fix) = match ref_pattern::mistake(patterns) {
        Some(mistake) => (mistake, format!("correct it with `{command}`")),
        None if rules >= Feature::REF_PATTERNS.rules_min.number() => return None,
        None => (
            format!(
                "`{}` does not mean what it means in a trigger, because version {rules} of the rules knows only `*`",
                patterns
                    .iter()
                    .find(|pattern| ref_pattern::needs_new_rules(pattern) || pattern.contains("**/"))?
            ),
            format!("run `orc cluster upgrade`, or replace it with `{command}`"),
        ),
    };
    Some(Finding { name: "patterns", status: Severity::Warning, message, fix: Some(fix) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_pattern_is_named_if_it_is_malformed_or_needs_newer_rules() {
        for (rules, pattern, is_named) in
            [(5, "v*", false), (5, "!v0*", true), (6, "!v0*", false), (6, "v[", true), (5, "**/v1", true)]
        {
            let found = finding(rules, "orc repo set", &["*".to_owned(), pattern.to_owned()]);
            assert_eq!(found.is_some_and(|found| found.message.contains(pattern)), is_named, "{pattern}");
        }
    }
}
