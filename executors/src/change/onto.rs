//! `change.onto` merges commits into an agent's folder, and moves the base of its change. See decision 102.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use orc_client::TaskError;
use orc_client::wire::codes;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::diff::{Diff, Entry};
use super::repository::{self, path_of};
use super::{Baseline, PROTECTED, Start, check_count, failed, journal, names, private_folder};
use crate::checkout::{git, history, source::Source};
use crate::files::{invalid, open_below, open_file};
use crate::setup::turn_to_unpack;

const COMMITS_MAX: usize = 10;
/// The limit for the remembered commits, and for the remembered trees.
const REMEMBERED_MAX: usize = 200;
const NAMED_CONFLICTS_MAX: usize = 100;
const SHALLOW_BYTES_MAX: u64 = 16 << 20;
/// Git labels the folder's side of a conflict with this text and the id of the other side.
const OURS: &str = "ours-";

/// What the files of a repository contain besides its base.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Lineage {
    /// The first base, and the merged commits. Empty before the first merge.
    commits: Vec<String>,
    /// The trees of the accepted changes. They identify the commits that were made of these files.
    trees: Vec<String>,
    /// For each merged commit, how many of `trees` precede its first merge. None of its descendants was made of those.
    earlier_tree_counts: BTreeMap<String, usize>,
    /// The commits of the last merge.
    onto: Vec<String>,
    /// The quoted names of the first files with conflicts, until a change is accepted.
    conflicts: Vec<String>,
    /// The path and the version of each difference from the base that a merge has brought.
    brought: BTreeSet<(String, String)>,
    /// Whether the journal of the last merge must still be applied.
    pub(super) is_unwritten: bool,
}

/// The result of the merges.
struct Merged {
    tree: String,
    conflicts: BTreeSet<PathBuf>,
}

impl Lineage {
    pub(super) fn has_brought_files(&self) -> bool {
        !self.brought.is_empty()
    }

    /// Takes the differences from the base, and returns the paths that are not as a merge has left them.
    pub(super) fn own_paths(&self, entries: &[Entry]) -> BTreeSet<PathBuf> {
        let versions: BTreeSet<(String, String)> = entries.iter().map(Entry::version).collect();
        versions.symmetric_difference(&self.brought).map(|(path, _)| PathBuf::from(path)).collect()
    }

    /// Records the tree of a change. An empty change has none, because its tree is that of another commit.
    pub(super) fn accept(&mut self, tree: Option<&str>) {
        self.conflicts.clear();
        let has_merged = self.earlier_tree_counts.values().any(|count| *count == self.trees.len());
        if let Some(tree) =
            tree.filter(|tree| has_merged || self.trees.last().map(String::as_str) != Some(*tree))
        {
            self.trees.push(tree.to_owned());
        }
        if self.trees.len() > REMEMBERED_MAX {
            self.trees.remove(0);
            self.earlier_tree_counts.values_mut().for_each(|count| *count = count.saturating_sub(1));
        }
    }

    /// Finds the files in the index of `own` that have a marker of one of the merges in their text or in their name.
    pub(super) async fn find_markers(&self, own: &Path) -> io::Result<Vec<PathBuf>> {
        if self.commits.is_empty() {
            return Ok(Vec::new());
        }
        let pattern = format!("^(<<<<<<<+ {OURS}|>>>>>>>+ )({})", self.commits.join("|"));
        let found =
            findings(git::command(own, &["grep", "--cached", "-l", "-z", "-E", "-e", &pattern])).await?;
        // Git renames one side of a conflict between a file and a folder or a link.
        let mut list = git::command(own, &["ls-files", "-z", "--"]);
        list.args(self.commits.iter().map(|commit| format!("*~*{commit}*")));
        let renamed = git::output(list).await?;
        Ok(git::entries(&found).chain(git::entries(&renamed)).map(path_of).collect())
    }
}

impl Baseline {
    /// Stores the journal of the merge, and the new base. Returns false if the folder has these commits already.
    pub(super) async fn plan_move(&self, source: Source<'_>, given: &[String]) -> Result<bool, TaskError> {
        // `OLD...NEW` replaces the files with those of `NEW`. `OLD` only tells two such orders apart.
        let reset = given.first().and_then(|first| first.split_once("...")).map(|(_, new)| new.to_owned());
        let commits: Vec<String> =
            reset.iter().chain(&given[usize::from(reset.is_some())..]).cloned().collect();
        let onto = commits.as_slice();
        check_commits(onto)?;
        let Some(base) = onto.last().filter(|_| self.lineage.onto != given) else { return Ok(false) };
        let (scratch, _turn) = (private_folder()?, turn_to_unpack(&self.private).await);
        let [own, folder, output] = ["own", "history", "output"].map(|name| scratch.path().join(name));
        let (ours, own_paths) = Box::pin(self.gather(source, &own, &folder, onto)).await.map_err(failed)?;
        let (kept, contained) = match &reset {
            Some(new) => (format!("{new}^{{tree}}"), BTreeSet::from([new.clone()])),
            None => (ours.clone(), self.find_contained(&folder, onto).await.map_err(failed)?),
        };
        let Merged { tree, conflicts } =
            Box::pin(Self::merge(&folder, &kept, contained, onto)).await.map_err(failed)?;
        let remaining = Diff { own: &folder, base, tree: &tree }.paths().await.map_err(failed)?;
        self.check_merge(&conflicts, &remaining)?;

        let mut lineage = Lineage { onto: given.to_vec(), is_unwritten: true, ..self.lineage.clone() };
        lineage.brought = remaining.iter().map(Entry::version).collect();
        if reset.is_some() {
            lineage.trees.clear();
            lineage.earlier_tree_counts.clear();
            lineage.commits.truncate(1);
        } else {
            lineage.brought.retain(|(path, _)| !own_paths.contains(Path::new(path)));
        }
        lineage.conflicts = quoted(&conflicts);
        if lineage.commits.is_empty() {
            lineage.commits.push(self.base.clone());
        }
        let new = onto.iter().filter(|commit| !lineage.commits.contains(commit));
        lineage.earlier_tree_counts.extend(new.map(|commit| (commit.clone(), lineage.trees.len())));
        lineage.commits.extend_from_slice(onto);
        while lineage.commits.len() > REMEMBERED_MAX {
            lineage.commits.remove(1);
        }
        lineage.earlier_tree_counts.retain(|commit, _| lineage.commits.contains(commit));
        let edits = Diff { own: &folder, base: &ours, tree: &tree };
        let (entries, mut prepared) = (edits.paths().await.map_err(failed)?, self.prepared.clone());
        entries.iter().filter(|entry| entry.is_submodule()).for_each(|entry| prepared.outdate(&entry.path));
        Box::pin(self.write_journal(&edits, entries, base, &output)).await.map_err(failed)?;
        let start = Start { base: base.clone(), at: Some(self.began_at), lineage, prepared };
        start.write(&self.private, &self.inside).map_err(failed)?;
        Ok(true)
    }

    /// What the agent must know about the conflicts in its folder.
    pub(crate) fn conflict_notice(&self) -> Option<String> {
        (!self.lineage.conflicts.is_empty()).then(|| {
            format!(
                "New commits were merged into your working directory. These files have conflicts: {}. Resolve them \
                 so that the intent of both sides survives, and remove all conflict markers. A file without markers \
                 is binary or a link, or one side has deleted or moved it: decide what it must be. Rename or remove \
                 a file whose name ends with the id of a commit.",
                self.lineage.conflicts.join(", ")
            )
        })
    }

    /// Gives the repository `folder` the commits and the agent's files. Returns the tree of those files, and the paths
    /// that the agent has changed.
    async fn gather(
        &self,
        source: Source<'_>,
        own: &Path,
        folder: &Path,
        onto: &[String],
    ) -> io::Result<(String, BTreeSet<PathBuf>)> {
        if Start::read_all(&self.private)?.get(&self.inside).is_some_and(|start| start.base != self.base) {
            return Err(io::Error::other("a parallel step has moved the base: retry the step"));
        }
        fs::create_dir(folder)?;
        Box::pin(history::fetch(source, folder, &self.base, onto)).await?;
        repository::create(own, &self.pack, &self.base).await?;
        let tree = Box::pin(repository::stage(own, self.open()?, self.began_at)).await?.tree;
        fs::write(
            folder.join(".git/objects/info/alternates"),
            own.join(".git/objects").as_os_str().as_bytes(),
        )?;
        let paths = Diff { own, base: &self.base, tree: &tree }.paths().await?;
        Ok((tree, self.lineage.own_paths(&paths)))
    }

    /// `folder` has no files and no index yet, so no attribute can select a driver or hide a conflict.
    async fn merge(
        folder: &Path,
        ours: &str,
        mut parents: BTreeSet<String>,
        onto: &[String],
    ) -> io::Result<Merged> {
        let mut merged = Merged { tree: ours.to_owned(), conflicts: BTreeSet::new() };
        for theirs in onto {
            let mut commit =
                git::command(folder, &["-c", "user.name=orc", "-c", "user.email=orc@noreply.invalid"]);
            commit.args(["commit-tree", "-m", "Work"]).arg(&merged.tree);
            for parent in &parents {
                commit.arg("-p").arg(parent);
            }
            let (commit, name) = (text(&git::output(commit).await?), format!("{OURS}{theirs}"));
            git::run(folder, &["update-ref", &format!("refs/heads/{name}"), &commit]).await?;
            let mut merge =
                git::command(folder, &["merge-tree", "--write-tree", "--name-only", "--no-messages"]);
            merge.arg("-z").arg(&name).arg(theirs);
            let refused = |cause: String| {
                invalid(format!(
                    "{theirs:.12} cannot be merged ({cause}): `change.onto` needs a commit that shares a history with \
                     the base, and git 2.38 or newer on the worker"
                ))
            };
            let output = findings(merge).await.map_err(|error| refused(error.to_string()))?;
            let mut fields = git::entries(&output);
            merged.tree = fields.next().map(text).ok_or_else(|| refused("it is no commit".to_owned()))?;
            merged.conflicts.extend(fields.map(path_of));
            parents = BTreeSet::from([commit, theirs.clone()]);
        }
        Ok(merged)
    }

    /// Finds the commits whose content the files have. Without those that were made of earlier changes, a person's
    /// edit of the agent's lines would conflict, and a revert of them would be lost.
    async fn find_contained(&self, folder: &Path, onto: &[String]) -> io::Result<BTreeSet<String>> {
        let first = self.lineage.commits.first().unwrap_or(&self.base);
        let mut log = git::command(
            folder,
            &["log", "--ignore-missing", "--topo-order", "--reverse", "--format=%H %T %P"],
        );
        log.arg(&self.base).args(onto).arg(format!("^{first}")).arg("--");
        let log = text(&git::output(log).await?);
        let mut contained = BTreeSet::from([self.base.clone()]);
        // How many trees each commit has left behind. A descendant with such a tree is a person's revert, even if
        // that change never became a commit.
        let mut passed = BTreeMap::<&str, usize>::new();
        for line in log.lines() {
            let mut ids = line.split_whitespace();
            let (Some(commit), Some(tree)) = (ids.next(), ids.next()) else { continue };
            let before = ids.filter_map(|parent| passed.get(parent).copied()).max().unwrap_or(0);
            let made = self.lineage.trees.iter().skip(before).position(|known| known == tree);
            let merged_after = self.lineage.earlier_tree_counts.get(commit).copied().unwrap_or(0);
            passed.insert(commit, merged_after.max(before + made.map_or(0, |index| index + 1)));
            if made.is_some() || self.lineage.commits.iter().any(|known| known == commit) {
                contained.insert(commit.to_owned());
            }
        }
        Ok(contained)
    }

    /// Refuses a merge that no agent can turn into a change. `remaining` has its differences from the new base.
    fn check_merge(&self, conflicts: &BTreeSet<PathBuf>, remaining: &[Entry]) -> Result<(), TaskError> {
        check_count(remaining.len().div_ceil(2))?;
        let protected = names(conflicts.iter().filter(|path| self.is_protected(path)));
        let submodules =
            names(remaining.iter().filter(|entry| entry.is_submodule()).map(|entry| &entry.path));
        let problem = if !protected.is_empty() {
            format!("conflict in protected paths: {protected}")
        } else if !submodules.is_empty() {
            format!("move submodules, which a change cannot do: {submodules}")
        } else {
            return Ok(());
        };
        let message = format!("the commits of `change.onto` {problem}. A person must merge them");
        Err(TaskError::permanent(PROTECTED, message))
    }

    /// The journal has the `edits`, and makes `base` the `HEAD` of the agent's `.git`, with the merge in its index.
    async fn write_journal(
        &self,
        edits: &Diff<'_>,
        entries: Vec<Entry>,
        base: &str,
        output: &Path,
    ) -> io::Result<()> {
        let (folder, inner) = (edits.own, output.join(".git"));
        let (mut paths, mut written) = (BTreeSet::new(), Vec::new());
        for entry in entries {
            // The folder of a submodule stays as it is.
            if entry.is_submodule() && entry.status == b'M' {
                continue;
            }
            if entry.status != b'D' {
                written.extend_from_slice(entry.path.as_os_str().as_bytes());
                written.push(0);
            }
            paths.insert(entry.path);
        }
        fs::create_dir_all(inner.join("objects/pack"))?;
        fs::create_dir(inner.join("refs"))?;
        // Git refuses a tree with a path such as `.git/config` here.
        git::run(folder, &["read-tree", edits.tree]).await?;
        let mut check_out = git::command(folder, &["checkout-index", "-z", "--stdin", "--prefix"]);
        check_out.arg(output.join(""));
        git::feed(check_out, &written).await?;
        let list = ["rev-list", "--objects", "--no-object-names", "--no-walk", base, edits.tree];
        let objects = git::run(folder, &list).await?;
        let mut pack = git::command(folder, &["pack-objects", "-q", "--window=0"]);
        pack.arg(inner.join("objects/pack/pack"));
        git::feed(pack, &objects).await?;
        fs::copy(folder.join(".git/index"), inner.join("index"))?;
        fs::write(inner.join("HEAD"), format!("{base}\n"))?;
        let mut shallow = format!("{base}\n").into_bytes();
        let known = open_below(self.open()?, Path::new(".git"), false);
        if let Ok(known) = known.and_then(|known| open_file(&known, OsStr::new("shallow"))) {
            known.take(SHALLOW_BYTES_MAX).read_to_end(&mut shallow)?;
        }
        fs::write(inner.join("shallow"), shallow)?;
        journal::write(self.open()?, output, paths).await
    }
}

fn check_commits(onto: &[String]) -> Result<(), TaskError> {
    let is_id =
        |id: &String| id.len() == 40 && id.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if onto.len() <= COMMITS_MAX && onto.iter().all(is_id) {
        return Ok(());
    }
    let message = format!(
        "`change.onto` must be null, or a list of at most {COMMITS_MAX} full ids of commits in lower case"
    );
    Err(TaskError::permanent(codes::INVALID_PAYLOAD, message))
}

fn quoted(paths: &BTreeSet<PathBuf>) -> Vec<String> {
    let quote =
        |path: &PathBuf| serde_json::Value::from(format!("{:.200}", path.to_string_lossy())).to_string();
    let more = paths.len().saturating_sub(NAMED_CONFLICTS_MAX);
    let named = paths.iter().take(NAMED_CONFLICTS_MAX).map(quote);
    named.chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// Runs a command whose exit code 1 is a result, and no failure.
async fn findings(mut command: Command) -> io::Result<Vec<u8>> {
    let output = command.output().await?;
    if matches!(output.status.code(), Some(0 | 1)) {
        return Ok(output.stdout);
    }
    Err(io::Error::other(format!("git failed: {:.300}", text(&output.stderr))))
}

fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).trim().to_owned()
}
