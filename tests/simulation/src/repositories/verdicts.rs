//! Checks law 9 for the verdicts that the cluster shows. A status on the host belongs to a commit and a verdict to a
//! ref, so each is compared with the repository, and not with the other.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{
    files::{self, File},
    git::{BRANCHES, Id, MAIN, SKIP_MARK, TAGS, of_sha},
    laws::Laws,
    repository::PULLS,
};
use crate::system::elapsed;

/// An item of `GET /repos/{repo}/verdicts`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    #[serde(rename = "ref")]
    reference: String,
    sha: String,
    status: String,
    tested_sha: Option<String>,
    files: Vec<FileVerdict>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileVerdict {
    file: String,
    run_id: Option<String>,
    status: String,
}

impl Verdict {
    fn of_file(&self, file: File) -> Option<&FileVerdict> {
        self.files.iter().find(|one| one.file == file.path())
    }

    /// The status that the manual gives for the results of the files.
    fn worst(&self) -> &'static str {
        let has = |status: &str| self.files.iter().any(|one| one.status == status);
        match ["failed", "running", "waiting", "cancelled", "none"].into_iter().find(|status| has(status)) {
            _ if has("missing") => "failed",
            Some(status) => status,
            None if self.files.is_empty() => "none",
            None if self.tested_sha.is_some() => "skipped",
            None => "passed",
        }
    }
}

fn is_green(status: &str) -> bool {
    matches!(status, "passed" | "skipped")
}

impl Laws<'_> {
    /// These must hold once the repository has been quiet for a while.
    pub fn check_verdicts(&self) -> Result<()> {
        let mut heads = self.repository.now().heads();
        heads.retain(|reference, _| !reference.starts_with(TAGS));
        let mut shown = BTreeMap::new();
        for verdict in &self.record.verdicts {
            let head = self.commit_of(&verdict.sha)?;
            self.green_verdict_is_tested(verdict)?;
            shown.insert(verdict.reference.clone(), head);
        }
        ensure!(shown == heads, "law 9: the verdicts are for {shown:?}, but the heads are {heads:?}");
        for verdict in &self.record.verdicts {
            self.verdict_is_final(verdict, heads[&verdict.reference])?;
        }
        Ok(())
    }

    fn commit_of(&self, sha: &str) -> Result<Id> {
        let own = of_sha(sha).filter(|(history, _)| *history == self.repository.history);
        own.map(|(_, commit)| commit)
            .with_context(|| format!("law 9: a verdict has the unknown commit {sha}"))
    }

    fn due_files(&self, reference: &str, commit: Id) -> Vec<File> {
        files::ALL.into_iter().filter(|file| file.applies(self.files(commit), reference)).collect()
    }

    fn green_verdict_is_tested(&self, verdict: &Verdict) -> Result<()> {
        let commit = self.commit_of(verdict.tested_sha.as_ref().unwrap_or(&verdict.sha))?;
        ensure!(verdict.status == verdict.worst(), "law 9: a verdict differs from its files: {verdict:?}");
        for one in verdict.files.iter().filter(|one| is_green(&one.status)) {
            let is_skipped = one.run_id.is_none();
            ensure!(
                File::at(&one.file).is_none_or(|file| self.has_passed(file, commit, is_skipped, elapsed())),
                "law 9: {} is green, but no commit with the same files has passed: {verdict:?}",
                one.file
            );
        }
        // An unapproved fork is judged by the files of the target branch.
        if is_green(&verdict.status) && !self.repository.now().is_of_fork(&verdict.reference) {
            for file in self.due_files(&verdict.reference, commit) {
                let is_listed = verdict.of_file(file).is_some();
                ensure!(is_listed, "law 9: a green verdict lacks {}: {verdict:?}", file.path());
            }
        }
        Ok(())
    }

    fn verdict_is_final(&self, verdict: &Verdict, head: Id) -> Result<()> {
        let reference = verdict.reference.as_str();
        if reference.starts_with(BRANCHES) && self.repository.commits.0[head].message.contains(SKIP_MARK) {
            return Ok(());
        }
        for file in self.due_files(reference, head) {
            let shown = verdict.of_file(file).filter(|_| verdict.tested_sha.is_none());
            if self.repository.now().is_of_fork(reference) && shown.is_none_or(|one| one.run_id.is_none()) {
                continue;
            }
            ensure!(
                shown.is_some_and(|one| self.may_end_with(&one.status, reference, head, file)),
                "law 9: a verdict ends with no result or a wrong one for {}: {verdict:?}",
                file.path()
            );
        }
        Ok(())
    }

    /// A deployment may be refused, interrupted or outdated, although its test has passed.
    fn may_end_with(&self, status: &str, reference: &str, head: Id, file: File) -> bool {
        let is_pull = reference.starts_with(PULLS);
        let deploys = file == File::Probe || file == File::Ci && reference == MAIN;
        let is_green_on_host =
            self.repository.status(head, file.path(), is_pull).is_some_and(|sent| sent.state == "success");
        let may_differ = self.may_show_other_run(head, is_pull);
        let may_not_deploy = deploys && (may_differ || !is_green_on_host);
        match status {
            "failed" => !file.passes(self.files(head)) || may_not_deploy,
            "cancelled" => may_differ || may_not_deploy,
            _ => is_green(status),
        }
    }

    /// Whether the host's status may come from another run than the ref's newest one. This needs a restore, a
    /// rollback, or a commit that has become a head twice.
    fn may_show_other_run(&self, commit: Id, is_pull: bool) -> bool {
        let mut arrivals = 0;
        let mut earlier: BTreeMap<String, Id> = BTreeMap::new();
        for state in &self.repository.states {
            let mut heads = state.heads();
            heads.retain(|name, head| *head == commit && name.starts_with(PULLS) == is_pull);
            arrivals += heads.keys().filter(|name| !earlier.contains_key(*name)).count();
            earlier = heads;
        }
        arrivals > 1 || self.record.restored.is_some() || !self.record.forced.is_empty()
    }
}
