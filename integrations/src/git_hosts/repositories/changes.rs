//! Asks a host for changed paths. A list that may lack a path counts as unknown, because it could skip a test.

use std::collections::{BTreeMap, BTreeSet};

use orc_internal::git_host::{Diff, HostError};
use serde_json::Value;

use super::rest::{Need, Repository};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

/// GitHub cuts a comparison at this number of files without saying so. GitLab's limit is a higher setting.
const COMPARED_MAX: usize = 300;
const FOLDERS_MAX: usize = 50;

type Paths = Option<BTreeSet<String>>;

impl Repository<'_> {
    pub(super) async fn changed_paths(&self, diff: Diff<'_>) -> Result<Option<Vec<String>>, HostError> {
        let paths = match diff {
            Diff::Push { before, sha } => self.paths_of_push(before, sha).await,
            Diff::PullRequest { number, sha } => self.paths_of_request(&number.to_string(), sha).await,
        };
        match paths {
            Err(failure @ Failure::Limited(_)) => Err(self.explain(Need::Code, failure)),
            // A large comparison can fail or time out at every attempt.
            paths => Ok(paths.ok().flatten().map(Vec::from_iter)),
        }
    }

    async fn paths_of_push(&self, before: &str, sha: &str) -> Result<Paths, Failure> {
        let url = match self.service {
            Service::GitLab => {
                self.url(&["repository", "compare"], &[("from", before), ("to", sha), ("straight", "true")])
            }
            Service::Gitea => return self.compare_trees(before, sha).await,
            Service::GitHub => self.url(&["compare", &format!("{before}...{sha}")], &[]),
        };
        Ok(compared(self.service, &self.account.get(url).await?))
    }

    /// Reads the folders that differ, because Gitea's own comparison omits a file that became a link.
    async fn compare_trees(&self, before: &str, sha: &str) -> Result<Paths, Failure> {
        let mut open = BTreeMap::from([(String::new(), vec![before.to_owned(), sha.to_owned()])]);
        let mut paths = BTreeSet::new();
        for _ in 0..FOLDERS_MAX {
            let Some((folder, trees)) = open.pop_first() else { break };
            let mut different: BTreeSet<[String; 4]> = BTreeSet::new();
            for id in trees {
                let tree = self.get(&["git", "trees", &id], &[]).await?;
                if tree["truncated"] != false {
                    return Ok(None);
                }
                let entries: BTreeSet<_> = items(&tree["tree"]).iter().map(tree_entry).collect();
                different = &different ^ &entries;
            }
            for [name, kind, id, _mode] in different {
                if kind == "tree" {
                    open.entry(format!("{folder}{name}/")).or_default().push(id);
                } else {
                    paths.insert(format!("{folder}{name}"));
                }
            }
        }
        Ok((open.is_empty() && !paths.is_empty()).then_some(paths))
    }

    async fn paths_of_request(&self, number: &str, sha: &str) -> Result<Paths, Failure> {
        let (requests, files) =
            if self.service == Service::GitLab { ("merge_requests", "diffs") } else { ("pulls", "files") };
        let files = self.list(self.url(&[requests, number, files], &[]), paths_of).await?;
        let request = self.get(&[requests, number], &[]).await?;
        let is_whole = match self.service {
            // The count of a cut list is a text such as `1000+`.
            Service::GitLab => {
                request["diff_refs"]["head_sha"] == sha
                    && request["changes_count"].as_str().and_then(|count| count.parse().ok())
                        == Some(files.len())
            }
            Service::Gitea | Service::GitHub => {
                request["head"]["sha"] == sha && request["changed_files"] == files.len()
            }
        };
        // Gitea shows a new head before it moves the ref from which it takes the files.
        if is_whole && self.service == Service::Gitea {
            let refs = self.get(&["git", "refs", "pull", number, "head"], &[]).await?;
            if refs.get(0).unwrap_or(&refs)["object"]["sha"] != sha {
                return Ok(None);
            }
        }
        // A host lists no files until it has compared the branches.
        Ok((is_whole && !files.is_empty()).then(|| files.into_iter().flatten().collect()))
    }
}

/// GitHub compares with the merge base, which misses the files that a force push takes back.
fn compared(service: Service, answer: &Value) -> Paths {
    let files = if service == Service::GitLab {
        answer["diffs"].as_array().filter(|_| answer["compare_timeout"] == false)?
    } else {
        answer["files"].as_array().filter(|_| answer["status"] == "ahead")?
    };
    (files.len() < COMPARED_MAX).then(|| files.iter().flat_map(paths_of).collect())
}

fn tree_entry(entry: &Value) -> [String; 4] {
    ["path", "type", "sha", "mode"].map(|field| entry[field].as_str().unwrap_or_default().to_owned())
}

fn paths_of(file: &Value) -> Vec<String> {
    let names = ["filename", "previous_filename", "new_path", "old_path"]
        .into_iter()
        .filter_map(|name| file[name].as_str());
    names.filter(|path| !path.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_comparison_that_may_lack_a_path_is_unknown() {
        let renamed = json!({"filename": "b", "previous_filename": "a"});
        let moved = json!({"new_path": "b", "old_path": "a"});
        let table = [
            (Service::GitHub, json!({"status": "ahead", "files": [renamed]}), true),
            (Service::GitHub, json!({"status": "diverged", "files": [renamed]}), false),
            (Service::GitHub, json!({"status": "ahead", "files": vec![&renamed; 300]}), false),
            (Service::GitLab, json!({"compare_timeout": false, "diffs": [moved]}), true),
            (Service::GitLab, json!({"compare_timeout": true, "diffs": [moved]}), false),
        ];
        for (service, answer, is_known) in table {
            let expected = is_known.then(|| BTreeSet::from(["a".to_owned(), "b".to_owned()]));
            assert_eq!(compared(service, &answer), expected, "{answer}");
        }
    }
}
