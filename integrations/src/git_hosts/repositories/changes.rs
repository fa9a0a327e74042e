//! Asks a host for changed paths. A list that may lack a path counts as unknown, because it could skip a test.

use std::collections::BTreeSet;

use orc_internal::git_host::{Diff, HostError};
use serde_json::Value;

use super::{
    answers::{Malformed, field},
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::host::Failure;

/// GitHub cuts a comparison at this number of files without saying so. GitLab's limit is a higher setting.
const COMPARED_MAX: usize = 300;

pub(super) type Paths = Option<BTreeSet<String>>;

impl Repository<'_> {
    pub(super) async fn changed_paths(&self, diff: Diff<'_>) -> Result<Option<Vec<String>>, HostError> {
        let paths = match diff {
            Diff::Push { before, sha } => by_host!(self.service, paths_of_push(self, before, sha).await),
            Diff::PullRequest { number, sha } => self.paths_of_request(&number.to_string(), sha).await,
        };
        match paths {
            Err(failure @ Failure::Limited(_)) => Err(self.explain(Need::Code, failure)),
            // A large comparison can fail or time out at every attempt.
            paths => Ok(paths.ok().flatten().map(Vec::from_iter)),
        }
    }

    async fn paths_of_request(&self, number: &str, sha: &str) -> Result<Paths, Failure> {
        let url = self.url(&[self.requests_path(), number, by_host!(self.service, CHANGED_FILES)], &[]);
        let fields = by_host!(self.service, FILE_PATH_FIELDS);
        let files = self.list(url, |file| paths_of(file, fields)).await?;
        let count = files.len();
        let is_whole = by_host!(self.service, is_whole_diff(self, number, sha, count).await)?;
        // A host lists no files until it has compared the branches.
        Ok(joined(files).filter(|_| is_whole && count > 0))
    }
}

/// `fields` names the new and the old path of a file.
pub(super) fn compared(files: &[Value], fields: [&str; 2]) -> Paths {
    joined(files.iter().map(|file| paths_of(file, fields)).collect()).filter(|_| files.len() < COMPARED_MAX)
}

fn paths_of(file: &Value, [new, old]: [&str; 2]) -> Result<[String; 2], Malformed> {
    Ok([field(file, new)?, field::<Option<String>>(file, old)?.unwrap_or_default()])
}

fn joined(files: Vec<Result<[String; 2], Malformed>>) -> Paths {
    let files = files.into_iter().collect::<Result<Vec<[String; 2]>, Malformed>>().ok()?;
    Some(files.into_iter().flatten().filter(|path| !path.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::{github, gitlab},
        *,
    };

    #[test]
    fn a_comparison_that_may_lack_a_path_is_unknown() {
        let renamed = json!({"filename": "b", "previous_filename": "a"});
        let moved = json!({"new_path": "b", "old_path": "a"});
        let table = [
            (github::comparison(&json!({"status": "ahead", "files": [renamed]})), true),
            (github::comparison(&json!({"status": "ahead"})), false),
            (github::comparison(&json!({"status": "ahead", "files": vec![&renamed; 300]})), false),
            (github::comparison(&json!({"status": "ahead", "files": [renamed, {"name": "c"}]})), false),
            (gitlab::comparison(&json!({"compare_timeout": false, "diffs": [moved]})), true),
            (gitlab::comparison(&json!({"compare_timeout": true, "diffs": [moved]})), false),
            (gitlab::comparison(&json!({"diffs": [moved]})), false),
        ];
        for (row, (paths, is_known)) in table.into_iter().enumerate() {
            let expected = is_known.then(|| BTreeSet::from(["a".to_owned(), "b".to_owned()]));
            assert_eq!(paths, expected, "row {row}");
        }
    }
}
