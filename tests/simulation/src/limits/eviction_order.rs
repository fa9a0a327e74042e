//! Replays the events of files, and checks that a full node evicts only caches, the least recently used first.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::Value;

#[derive(Debug, Deserialize)]
struct StoredFile {
    cache: bool,
    sha256: Option<String>,
    nodes: Vec<u64>,
    /// The position of the event that stored the file or recorded its last hit.
    #[serde(skip)]
    used: usize,
}

/// Returns the number of evicted caches.
pub fn check(events: &Path) -> Result<usize> {
    let (mut files, mut count) = (BTreeMap::<String, StoredFile>::new(), 0);
    for (used, line) in
        fs::read_to_string(events)?.lines().filter(|line| line.contains("artifact.")).enumerate()
    {
        let event: Value = serde_json::from_str(line)?;
        let data = &event["data"];
        let id = data["artifactId"].as_str().unwrap_or_default();
        match (event["type"].as_str().unwrap_or_default(), files.get_mut(id)) {
            ("artifact.stored", _) => {
                files.insert(id.to_owned(), StoredFile { used, ..StoredFile::deserialize(data)? });
            }
            ("artifact.used", Some(file)) => file.used = used,
            ("artifact.moved", Some(file)) => file.nodes = Vec::<u64>::deserialize(&data["nodes"])?,
            ("artifact.deleted", _) => {
                let ids = Vec::<String>::deserialize(&data["artifactIds"])?;
                let gone: Vec<StoredFile> = ids.iter().filter_map(|id| files.remove(id)).collect();
                if data["cause"] == "evicted" {
                    let caches = gone.iter().filter(|file| file.cache).count();
                    ensure!(caches == ids.len(), "P1: a file was evicted that is no cache: {event}");
                    ensure!(
                        are_oldest_of_a_node(&gone, &files),
                        "an eviction has spared an older cache: {event}"
                    );
                    count += caches;
                }
            }
            _ => {}
        }
    }
    ensure!(count > 0, "no full node has evicted a cache");
    Ok(count)
}

/// An older cache may stay if it can share its blob with another file.
fn are_oldest_of_a_node(evicted: &[StoredFile], kept: &BTreeMap<String, StoredFile>) -> bool {
    let Some(newest) = evicted.iter().max_by_key(|file| file.used) else { return false };
    let is_alone = |file: &StoredFile| kept.values().filter(|other| other.sha256 == file.sha256).count() == 1;
    let older: Vec<&StoredFile> =
        kept.values().filter(|file| file.cache && file.used < newest.used && is_alone(file)).collect();
    newest.nodes.iter().any(|node| {
        evicted.iter().all(|file| file.nodes.contains(node))
            && !older.iter().any(|file| file.nodes.contains(node))
    })
}
