//! Resolves the ids given on the command line: full ids, unique prefixes and endings, and `@last`. `@last` is the
//! newest run that this user started from this machine. Its id is stored in a small file.

use std::{
    collections::BTreeSet,
    ops::Range,
    path::{Path, PathBuf},
};

use orc_client::{
    Client, Error,
    wire::{RunCauseQuery, RunSummary, RunsQuery, TasksQuery, Timestamp, codes},
};
use orc_domain::RunId;
use serde::{Deserialize, Serialize};

use super::values;
use crate::{
    Failure, Global,
    confirm::confirm,
    output::{note, style},
};

const LAST: &str = "@last";
/// The length of an id without `run_` or `task_`.
const ID_LENGTH: usize = 26;
/// The maximum number of runs to search when resolving an id prefix.
const SEARCHED_IDS_MAX: u32 = 500;
/// The dashboard shows this many letters of the end of an id.
const ENDING_LENGTH_MIN: usize = 8;
/// No index has the endings of ids. A node examines up to 5,000 rows for each page.
const SEARCHED_PAGES_MAX: usize = 20;
const SHORT_COMMIT_DIGITS: Range<usize> = 7..40;
/// The last millisecond of the year 9999, counted from 1970. Later years need more than four digits.
const TIME_MAX: u64 = 253_402_300_799_999;
/// The maximum number of clusters whose last run is remembered.
const REMEMBERED_RUNS_MAX: usize = 20;

/// Whether a command reads or changes a run. This matters when `@last` falls back to the cluster's newest run
/// because no run was started from this machine. Read-only commands use that fallback without confirmation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Access<'a> {
    Read,
    /// The command asks for confirmation before it uses the cluster's newest run as `@last`, because that run
    /// may belong to another user.
    Change(&'a Global),
}

/// Returns the full id of a run.
pub(crate) async fn run(client: &Client, word: &str, access: Access<'_>) -> Result<String, Failure> {
    if word == LAST {
        return last(client, access).await;
    }
    resolve(client, word, "run_").await
}

/// Adds the full id to each short `sha` in the query parameter `label`, because a label must match whole. The short
/// value stays, since a workflow may have set it.
pub(crate) async fn with_full_commits(
    client: &Client,
    labels: &str,
    cause: &RunCauseQuery,
) -> Result<String, Error> {
    let mut lists = Vec::new();
    for list in labels.split(';') {
        let mut full = BTreeSet::new();
        for short in list.split(',').filter_map(short_commit) {
            let query =
                RunsQuery { q: Some(short.clone()), limit: Some(SEARCHED_IDS_MAX), ..RunsQuery::default() };
            let page = client.runs().search(&query, cause).await?;
            let commits = page.items.into_iter().filter_map(|listed| listed.git).map(|git| git.sha);
            full.extend(commits.filter(|sha| sha.starts_with(&short)));
        }
        lists.push(full.iter().fold(list.to_owned(), |list, sha| format!("{list},sha:{sha}")));
    }
    Ok(lists.join(";"))
}

fn short_commit(label: &str) -> Option<String> {
    let digits = label.trim().strip_prefix("sha:")?;
    let is_short =
        SHORT_COMMIT_DIGITS.contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_short.then(|| digits.to_ascii_lowercase())
}

fn suggest_full_id(mut error: Error) -> Error {
    if let Error::Problem(problem) = &mut error
        && problem.status == 403
    {
        problem.hint = Some("this token cannot search all runs: give the full id of the run".to_owned());
    }
    error
}

/// Returns the full id of a task.
pub(crate) async fn task(client: &Client, word: &str) -> Result<String, Failure> {
    resolve(client, word, "task_").await
}

/// Returns an unknown word unchanged, so that the server reports it.
async fn resolve(client: &Client, word: &str, kind: &str) -> Result<String, Failure> {
    let ending = word.trim_start_matches(['…', '.']);
    if ending == word {
        let Some((since, until)) = time_range(word, kind) else { return Ok(word.to_owned()) };
        let (ids, _) = list_ids(client, kind, RunsQuery { since, until, ..RunsQuery::default() }).await?;
        let id = unique_match(word, kind, ids.into_iter())?;
        if id != word || word.contains('_') {
            return Ok(id);
        }
    }
    if ending.len() < ENDING_LENGTH_MIN {
        return Ok(word.to_owned());
    }
    let (ending, mut cursor) = (ending.to_ascii_uppercase(), None);
    for _ in 0..SEARCHED_PAGES_MAX {
        let query = RunsQuery { q: Some(ending.clone()), cursor, ..RunsQuery::default() };
        let (mut ids, next) = list_ids(client, kind, query).await?;
        ids.retain(|id| id.to_ascii_uppercase().ends_with(&ending));
        match ids.as_slice() {
            [] if next.is_none() => return Ok(word.to_owned()),
            [] => cursor = next,
            [id] => return Ok(id.clone()),
            [one, other, ..] => {
                return Err(Failure::Usage(format!("several ids end with {ending}: {one}, {other}")));
            }
        }
    }
    Err(Failure::NotFound(format!("no recent id ends with {ending}: give the full id")))
}

/// One page of the ids of runs or tasks, and the cursor of the next page.
async fn list_ids(
    client: &Client,
    kind: &str,
    query: RunsQuery,
) -> Result<(Vec<String>, Option<String>), Error> {
    let limit = Some(SEARCHED_IDS_MAX);
    if kind == "run_" {
        let page = client.runs().list(&RunsQuery { limit, ..query }).await.map_err(suggest_full_id)?;
        return Ok((page.items.into_iter().map(|run| run.id).collect(), page.next_cursor));
    }
    let RunsQuery { since, until, q, cursor, .. } = query;
    let page =
        client.tasks().list(&TasksQuery { limit, since, until, q, cursor, ..TasksQuery::default() }).await?;
    Ok((page.items.into_iter().map(|task| task.id).collect(), page.next_cursor))
}

/// Returns the only id with this prefix, or an error if there are several.
fn unique_match(word: &str, kind: &str, ids: impl Iterator<Item = String>) -> Result<String, Failure> {
    let wanted = format!("{kind}{}", letters(word, kind));
    let mut found: Vec<String> = ids.filter(|id| id.starts_with(&wanted)).collect();
    match found.len() {
        1 => Ok(found.remove(0)),
        // No id has this prefix. Return the prefix unchanged, so that the server reports it as unknown.
        0 => Ok(word.to_owned()),
        many => {
            let what = if kind == "run_" { "runs" } else { "tasks" };
            Err(Failure::Usage(format!("{many} {what} begin with {word}: {}, {}, …", found[0], found[1])))
        }
    }
}

fn letters(word: &str, kind: &str) -> String {
    let word = word.to_ascii_uppercase();
    word.strip_prefix(&kind.to_ascii_uppercase()).unwrap_or(&word).to_owned()
}

/// Returns the range of creation times that an id prefix covers. This works because ids start with a
/// timestamp. Returns `None` for a complete id.
fn time_range(word: &str, kind: &str) -> Option<(Option<String>, Option<String>)> {
    let letters = letters(word, kind);
    if letters.len() >= ID_LENGTH {
        return None;
    }
    let time = |rest: &str| {
        let id: RunId = format!("run_{letters}{}", rest.repeat(ID_LENGTH - letters.len())).parse().ok()?;
        u64::try_from(id.0.as_u128() >> 80).ok().filter(|at| *at < TIME_MAX)
    };
    // If the prefix is invalid, both bounds are `None`. An unbounded search is harmless, because no id can
    // match an invalid prefix.
    let since = time("0").map(|at| Timestamp(at).to_string());
    let until = time("Z").map(|at| Timestamp(at + 1).to_string());
    Some((since, until))
}

/// Resolves `@last` to the newest run started from this machine. If there is no such run, it falls back to
/// the newest run in the cluster and informs the user.
async fn last(client: &Client, access: Access<'_>) -> Result<String, Failure> {
    let own = LastRuns::read().run_at(client.nodes());
    if let Some(id) = &own {
        match client.runs().get(id).await {
            Ok(_) => return Ok(id.clone()),
            Err(error) if error.code() == codes::NOT_FOUND => {}
            Err(error) => return Err(error.into()),
        }
    }
    let page = client
        .runs()
        .list(&RunsQuery { limit: Some(1), ..RunsQuery::default() })
        .await
        .map_err(suggest_full_id)?;
    let Some(newest) = page.items.into_iter().next() else {
        return Err(Failure::NotFound("there is no run yet".to_owned()));
    };
    let why = match own {
        Some(id) => format!("{id}, the last run started from this machine, is gone"),
        None => "no run was started from this machine".to_owned(),
    };
    let fallback = describe(&newest);
    match access {
        Access::Read => note(&format!("{why}: {LAST} is {fallback}")),
        Access::Change(global) => confirm(global, &format!("{why}. Do you mean {fallback}?"))?,
    }
    Ok(newest.id)
}

fn describe(run: &RunSummary) -> String {
    let status = style::status(run.status.as_str());
    format!("{} of {}, started by {}, {status}", run.id, run.workflow, run.started_by)
}

/// Remembers the run, so that `@last` refers to it.
pub(crate) fn remember(client: &Client, run: &str) {
    let mut remembered = LastRuns::read();
    remembered.add(client.nodes(), run);
    if let Some(file) = file()
        && let Err(error) = remembered.write(&file)
    {
        tracing::debug!(file = %file.display(), %error, "`@last` will not know this run");
    }
}

/// The last run that was started on each cluster, newest first.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct LastRuns {
    runs: Vec<LastRun>,
}

/// A run, and the addresses of the cluster that it was started on.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LastRun {
    run: String,
    nodes: Vec<String>,
    at: u64,
}

impl LastRuns {
    /// Reads `last-runs.json`. A missing or invalid file is treated as empty.
    fn read() -> LastRuns {
        let text = file().and_then(|file| std::fs::read_to_string(file).ok());
        text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    /// Replaces `file` by renaming a temporary file, so that concurrent commands never read partial content.
    fn write(&self, file: &Path) -> std::io::Result<()> {
        let folder = file.parent().unwrap_or(Path::new("."));
        std::fs::create_dir_all(folder)?;
        let part = folder.join(format!(".last-runs.{}", std::process::id()));
        std::fs::write(&part, serde_json::to_vec_pretty(self)?)?;
        std::fs::rename(&part, file).inspect_err(|_| drop(std::fs::remove_file(&part)))
    }

    /// Returns the last run started on a cluster. A cluster matches if any of its addresses is in `nodes`.
    fn run_at(&self, nodes: &[String]) -> Option<String> {
        self.runs.iter().find(|started| started.is_at(nodes)).map(|started| started.run.clone())
    }

    fn add(&mut self, nodes: &[String], run: &str) {
        self.runs.retain(|started| !started.is_at(nodes));
        let nodes = nodes.iter().map(|node| address(node)).collect();
        self.runs.insert(0, LastRun { run: run.to_owned(), nodes, at: values::now_ms() });
        self.runs.truncate(REMEMBERED_RUNS_MAX);
    }
}

impl LastRun {
    fn is_at(&self, nodes: &[String]) -> bool {
        nodes.iter().any(|node| self.nodes.contains(&address(node)))
    }
}

/// Normalizes an address.
fn address(node: &str) -> String {
    node.trim_start_matches("http://").to_ascii_lowercase().replace("localhost", "127.0.0.1")
}

/// Returns `$XDG_STATE_HOME/orc/last-runs.json`, which defaults to `~/.local/state/orc/last-runs.json`.
fn file() -> Option<PathBuf> {
    let folder = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let states = folder("XDG_STATE_HOME").or_else(|| Some(folder("HOME")?.join(".local/state")))?;
    Some(states.join("orc/last-runs.json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(list: &str) -> Vec<String> {
        list.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn each_cluster_has_a_last_run_of_its_own() {
        let mut remembered = LastRuns::default();
        remembered.add(&nodes("http://a:1 http://b:1"), "run_1");
        remembered.add(&nodes("http://localhost:7420"), "run_2");
        remembered.add(&nodes("http://b:1 http://c:1"), "run_3");
        assert_eq!(
            remembered.run_at(&nodes("http://B:1")).as_deref(),
            Some("run_3"),
            "any address of the cluster is enough"
        );
        assert_eq!(remembered.run_at(&nodes("http://127.0.0.1:7420")).as_deref(), Some("run_2"));
        assert_eq!(remembered.run_at(&nodes("http://d:1")), None);
        for port in 0..50 {
            remembered.add(&[format!("http://e:{port}")], "run_4");
        }
        assert_eq!(remembered.runs.len(), REMEMBERED_RUNS_MAX);
    }

    #[test]
    fn the_last_run_can_be_written_and_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("orc/last-runs.json");
        let mut remembered = LastRuns::default();
        remembered.add(&nodes("http://a:1"), "run_1");
        remembered.write(&file).expect("the file can be written");
        let text = std::fs::read_to_string(&file).expect("the file exists");
        assert_eq!(serde_json::from_str::<LastRuns>(&text).expect("the file is valid JSON"), remembered);
    }

    #[test]
    fn an_id_prefix_limits_the_search_to_its_time() {
        let id = "run_06EX3V8K2M4A1B2C3D4E5F6G7H";
        let at: RunId = id.parse().expect("an id");
        let at = u64::try_from(at.0.as_u128() >> 80).expect("a time");
        let text = |at: u64| Some(Timestamp(at).to_string());
        assert_eq!(
            time_range(&id[..14], "run_"),
            Some((text(at), text(at + 1))),
            "ten letters are a millisecond"
        );
        assert_eq!(time_range(&id[4..18].to_lowercase(), "run_"), Some((text(at), text(at + 1))));
        let (since, until) = time_range("run_06EX", "run_").expect("the id is a prefix");
        assert!(since < text(at) && until > text(at));
        assert_eq!(time_range(id, "run_"), None);
        let ids = || [id, "run_06EX3V8K2M4Z00000000000000"].map(str::to_owned).into_iter();
        assert_eq!(unique_match("06ex3v8k2m4a", "run_", ids()).expect("one"), id);
        assert!(unique_match("run_06EX3V8K2M4", "run_", ids()).is_err());
        assert_eq!(unique_match("run_7", "run_", ids()).expect("an unknown id is passed on"), "run_7");
    }
}
