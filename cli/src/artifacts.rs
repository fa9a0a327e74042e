//! `orc runs artifacts` lists and downloads the artifacts of a run. `orc cache` lists and deletes caches.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use orc_client::{
    Client,
    wire::{Artifact, Problem, codes},
};
use orc_executors::{UnpackError, unpack_artifact};

use crate::{
    Failure, Global, Out,
    args::{ids, values},
    confirm::confirm,
    connect::{client, with_timeout},
    output::{Column, column, wide},
};

#[derive(Debug, Args)]
pub struct ArtifactsArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// Only this artifact: `build.dist`, `dist`, or an id
    name: Option<String>,
    /// Unpacks into this folder; unless NAME selects one artifact, each gets a subfolder
    #[arg(long, value_name = "DIR")]
    download: Option<PathBuf>,
    /// Writes one artifact to stdout as a tar archive
    #[arg(long, requires = "name", conflicts_with = "download")]
    tar: bool,
}

#[derive(Debug, Subcommand)]
pub enum CacheCommand {
    /// Lists the caches of files, oldest first
    #[command(visible_alias = "ls", after_help = "Example:\n  orc cache list nightly")]
    List {
        /// Only the caches of this workflow
        workflow: Option<String>,
    },
    /// Deletes one cache of a workflow, or all of them
    #[command(visible_alias = "rm", after_help = "Example:\n  orc cache delete nightly deps-1.2")]
    Delete {
        /// The workflow's name
        workflow: String,
        /// The cache's key or id
        key: Option<String>,
    },
}

const ARTIFACT_COLUMNS: [Column<Artifact>; 7] = [
    column("ARTIFACT", |file, _| label(file)),
    column("SIZE", |file, _| HumanBytes(file.bytes).to_string()),
    column("STORED", |file, out| values::time(Some(file.created_at), out)),
    column("COPIES", |file, _| copies(file)),
    wide("ID", |file, _| file.id.clone()),
    wide("SHA-256", |file, _| file.sha256.clone()),
    wide("COMPRESSED", |file, _| compressed_size(file)),
];

const CACHE_COLUMNS: [Column<Artifact>; 8] = [
    column("WORKFLOW", |file, _| file.workflow.clone()),
    column("KEY", |file, _| cache_key(file).to_owned()),
    column("SIZE", |file, _| HumanBytes(file.bytes).to_string()),
    column("STORED", |file, out| values::time(Some(file.created_at), out)),
    column("SCOPE", |file, _| cache_scope(file)),
    wide("COPIES", |file, _| copies(file)),
    wide("ID", |file, _| file.id.clone()),
    wide("COMPRESSED", |file, _| compressed_size(file)),
];

pub(crate) async fn run(args: ArtifactsArgs, client: &Client, out: &Out) -> Result<(), Failure> {
    let run = ids::run(client, &args.id, ids::Access::Read).await?;
    let mut files = client.artifacts().list(&run).await?;
    if let Some(name) = &args.name {
        files.retain(|file| [&label(file), &file.name, &file.id].contains(&name));
        if files.is_empty() {
            return Err(not_found(
                format!("{run} has no artifact `{name}`"),
                format!("orc runs artifacts {run}"),
            ));
        }
    }
    if args.tar || args.download.is_some() {
        // The rounds and attempts of a block share their labels. The list begins with the oldest.
        let newest: BTreeMap<_, _> = files.iter().map(|file| (label(file), file.id.clone())).collect();
        files.retain(|file| newest[&label(file)] == file.id);
    }
    if args.tar {
        return print_archive(client, &files).await;
    }
    if let Some(folder) = &args.download {
        let is_single = args.name.is_some() && files.len() == 1;
        for file in &files {
            let into = if is_single { folder.clone() } else { folder.join(subfolder(file)) };
            unpack(client, file, &into).await?;
            out.hint(&format!("{} is in {}", label(file), into.display()));
        }
    }
    out.all(files, &ARTIFACT_COLUMNS, |file| file.id.clone())
}

async fn print_archive(client: &Client, files: &[Artifact]) -> Result<(), Failure> {
    let [file] = files else {
        let (count, example) = (files.len(), files.first().map(label).unwrap_or_default());
        return Err(Failure::Usage(format!(
            "{count} artifacts match, but --tar takes one, such as `{example}`"
        )));
    };
    let mut download = client.artifacts().download(&file.reference());
    while let Some(piece) = download.next_piece().await? {
        Out::raw(&piece)?;
    }
    Ok(())
}

async fn unpack(client: &Client, file: &Artifact, into: &Path) -> Result<u64, Failure> {
    unpack_artifact(client.artifacts().download(&file.reference()), into).await.map_err(|error| match error {
        UnpackError::Download(error) => error.into(),
        error => Failure::Unexpected(format!("{} cannot be unpacked: {error}", label(file))),
    })
}

pub(crate) async fn cache(global: &Global, out: &Out, command: CacheCommand) -> Result<(), Failure> {
    let store = client(global)?.artifacts();
    let (CacheCommand::List { workflow: Some(workflow) } | CacheCommand::Delete { workflow, .. }) = &command
    else {
        let caches = with_timeout(global, async { Ok(store.caches(None).await?) }).await?;
        return out.all(without_times(caches), &CACHE_COLUMNS, |file| file.id.clone());
    };
    let mut caches = with_timeout(global, async { Ok(store.caches(Some(workflow)).await?) }).await?;
    if let CacheCommand::Delete { key, .. } = &command {
        caches.retain(|file| {
            key.as_ref().is_none_or(|key| [cache_key(file), &file.name, &file.id].contains(&key.as_str()))
        });
        if caches.is_empty() {
            return Err(not_found(format!("`{workflow}` has no such cache"), "orc cache list".to_owned()));
        }
        let counted =
            values::counted(caches.iter().filter(|file| !holds_times(file)).count(), "cache", "caches");
        confirm(global, &format!("Delete {counted} of `{workflow}`?"))?;
        for file in &caches {
            with_timeout(global, async { Ok(store.delete_cache(&file.id).await?) }).await?;
        }
        out.hint(&format!("deleted {counted}"));
    }
    out.all(without_times(caches), &CACHE_COLUMNS, |file| file.id.clone())
}

fn without_times(mut caches: Vec<Artifact>) -> Vec<Artifact> {
    caches.retain(|file| !holds_times(file));
    caches
}

/// The file times of a matrix item, and the image that built a cache, are stored beside it as `HASH@KEY`.
fn holds_times(file: &Artifact) -> bool {
    file.name.strip_suffix(cache_key(file)).is_some_and(|hash| hash.ends_with('@'))
}

fn cache_scope(file: &Artifact) -> String {
    format!("{}{}", file.scope.as_deref().unwrap_or("shared"), if file.inline { " (file)" } else { "" })
}

/// The key in the workflow file. Workers put a hash of the cache's paths before it.
fn cache_key(file: &Artifact) -> &str {
    match file.name.split_once([':', '@']) {
        Some((hash, key)) if hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() => key,
        _ => &file.name,
    }
}

fn label(file: &Artifact) -> String {
    format!("{}.{}", file.step, file.name)
}

/// A worker chooses the name, so the name must not be able to leave the folder.
fn subfolder(file: &Artifact) -> String {
    label(file).trim_start_matches('.').replace('/', "_")
}

fn compressed_size(file: &Artifact) -> String {
    file.stored_bytes.map(|bytes| HumanBytes(bytes).to_string()).unwrap_or_default()
}

fn copies(file: &Artifact) -> String {
    if file.expired {
        return "expired".to_owned();
    }
    match file.nodes.as_deref() {
        None => "object store".to_owned(),
        Some([]) => "lost".to_owned(),
        Some(nodes) => nodes.iter().map(|node| format!("node-{node}")).collect::<Vec<_>>().join(","),
    }
}

fn not_found(detail: String, command: String) -> Failure {
    let problem =
        Problem { hint: Some(format!("`{command}` lists them")), ..Problem::new(codes::NOT_FOUND, detail) };
    orc_client::Error::Problem(Box::new(problem)).into()
}
