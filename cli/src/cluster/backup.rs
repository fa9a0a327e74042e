//! `orc cluster backup` writes the state of a node to a file. `orc cluster restore` creates the data folder
//! of a new cluster from such a file, and works offline.

use std::{
    error::Error,
    fs::File as StdFile,
    io::{ErrorKind, IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use indicatif::{HumanBytes, ProgressBar, ProgressDrawTarget, ProgressStyle};
use orc_client::{Cluster, Download};
use orc_runtime::tls::ClusterKey;
use orc_workflow::text::{is_dash, take_stdin};
use serde::Serialize;
use tempfile::NamedTempFile;
use tokio::{fs::File, io::AsyncWriteExt};

use super::{backup_files, backup_series};
use crate::{
    BackupSummary, Failure, Global, NodeError, NodeProcess, Out, RestoredFolder,
    args::values::{counted, read_text},
    confirm::confirm,
    connect::client,
    interrupted,
    output::note,
};

/// How long to wait for the list of secrets, which needs a leader.
const SECRETS_TIMEOUT: Duration = Duration::from_secs(2);
const EXIT_DISK_FULL: u8 = 74;

#[derive(Debug, Args)]
pub struct BackupArgs {
    /// File to write; - is stdout. With --files, the folder that holds the backups
    pub(super) file: PathBuf,
    /// Also saves artifacts, caches and logs. Each backup is a new subfolder, which shares its files with earlier ones
    #[arg(long)]
    files: bool,
    /// Keeps this many complete backups of the cluster in the folder, and deletes older ones
    #[arg(long, value_name = "N", requires = "files", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) keep: Option<u32>,
    /// Backs up the node's local state, even if the node lags behind or the cluster has no leader
    #[arg(long)]
    pub(super) stale: bool,
}

#[derive(Debug, Clone, Args)]
pub struct RestoreArgs {
    /// File or folder written by `orc cluster backup`; - is stdin. Of a folder with several backups, the one with
    /// the newest state is restored
    pub file: PathBuf,
    /// Data folder to create; an existing folder must be empty
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Number of the node that will use the data folder
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=u64::from(u32::MAX)))]
    pub node_id: u64,
    /// The old cluster's cluster.pem, which is checked and copied into the folder
    #[arg(long, value_name = "FILE")]
    pub cluster_key: Option<PathBuf>,
    /// Restores a folder although some of its artifacts, caches or logs are missing or damaged
    #[arg(long)]
    pub allow_missing: bool,
}

/// The JSON output of `orc cluster backup`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BackupOutput<'a> {
    file: &'a Path,
    bytes: u64,
    /// A node of an older release does not report this number.
    #[serde(skip_serializing_if = "Option::is_none")]
    artifacts_not_included: Option<u64>,
    #[serde(flatten)]
    summary: BackupSummary,
}

/// The JSON output of `orc cluster restore`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreOutput<'a> {
    data_dir: &'a Path,
    node: String,
    new_cluster_id: String,
    artifacts_not_included: u64,
    artifacts_restored: u64,
    secrets: usize,
    secrets_unreadable: usize,
    #[serde(flatten)]
    summary: BackupSummary,
}

pub(crate) async fn backup(
    global: &Global,
    out: &Out,
    cluster: &Cluster,
    node: &'static dyn NodeProcess,
    args: &BackupArgs,
) -> Result<(), Failure> {
    let file = &args.file;
    if args.files {
        backup_files::run(global, out, cluster, node, args).await?;
        return report_omissions(global, out, None).await;
    }
    if is_dash(file) {
        stream(out, cluster, args).await?;
        return report_omissions(global, out, artifact_count(cluster).await).await;
    }
    if file.is_dir() {
        return Err(Failure::Usage(format!(
            "{} is a folder: name the file to write, or add --files",
            file.display()
        )));
    }
    if file.exists() {
        confirm(global, &format!("{} already exists. Replace it?", file.display()))?;
    }
    let summary = tokio::select! {
        written = write(global, out, cluster, node, file, args.stale) => written?,
        () = interrupted() => {
            note("interrupted: no file was written");
            return Err(Failure::Interrupted);
        }
    };
    let bytes = file.metadata().map_err(|error| Failure::file(file, &error))?.len();
    let text = format!(
        "{}: rev {} of cluster {} · {} · state hash {}",
        file.display(),
        summary.rev,
        summary.cluster_id,
        HumanBytes(bytes),
        summary.state_hash
    );
    let rev = summary.rev.to_string();
    let artifacts_not_included = artifact_count(cluster).await;
    out.item(&BackupOutput { file, bytes, artifacts_not_included, summary }, &rev, || text)?;
    report_omissions(global, out, artifacts_not_included).await
}

/// Writes the backup to stdout. It uses no temporary file, so that it works in a read-only container.
async fn stream(out: &Out, cluster: &Cluster, args: &BackupArgs) -> Result<(), Failure> {
    let mut stdout = std::io::stdout();
    if stdout.is_terminal() {
        return Err(Failure::Usage("a backup is not text: redirect stdout, or name a file".to_owned()));
    }
    // Unlike in other commands, a closed pipe is a failure.
    let incomplete =
        |error: std::io::Error| Failure::Unexpected(format!("the backup is incomplete: stdout: {error}"));
    let mut backup = if args.stale { cluster.backup_stale().await? } else { cluster.backup().await? };
    out.hint(&format!("rev {}, {}", backup.rev(), HumanBytes(backup.size())));
    while let Some(piece) = backup.next_piece().await? {
        stdout.write_all(&piece).map_err(incomplete)?;
    }
    stdout.flush().map_err(incomplete)
}

async fn artifact_count(cluster: &Cluster) -> Option<u64> {
    cluster.artifact_counts().await.ok().map(|counts| counts.files)
}

async fn report_omissions(global: &Global, out: &Out, artifacts: Option<u64>) -> Result<(), Failure> {
    report_artifacts(
        out,
        artifacts.unwrap_or(0),
        "use --files, or copy the folder `artifacts` of every node too",
    );
    if may_have_secrets(global).await? {
        out.hint("stored secrets are encrypted: keep a copy of today's cluster.pem, apart from the backup");
    }
    Ok(())
}

fn report_artifacts(out: &Out, count: u64, advice: &str) {
    if count > 0 {
        let files = counted(count, "artifact or cache", "artifacts and caches");
        out.hint(&format!("the backup lacks the content of {files}: unless the store is S3, {advice}"));
    }
}

/// Whether the cluster stores secrets or the credentials of repositories. Old nodes store none. Without an
/// answer, the cluster may store some.
async fn may_have_secrets(global: &Global) -> Result<bool, Failure> {
    let client = client(global)?;
    let has_any = async {
        if !client.secrets().list().await?.is_empty() {
            return Ok(true);
        }
        client.repos().list(&orc_client::wire::PageQuery::default()).await.map(|page| !page.items.is_empty())
    };
    Ok(match tokio::time::timeout(SECRETS_TIMEOUT, has_any).await {
        Ok(Ok(has_any)) => has_any,
        Ok(Err(error)) => error.problem().is_none_or(|problem| problem.status != 404),
        Err(_) => true,
    })
}

/// Downloads the backup to a temporary file. The target file is replaced only after the download is complete
/// and its checksums are verified.
pub(super) async fn write(
    global: &Global,
    out: &Out,
    cluster: &Cluster,
    node: &'static dyn NodeProcess,
    file: &Path,
    is_stale: bool,
) -> Result<BackupSummary, Failure> {
    let mut backup = if is_stale { cluster.backup_stale().await? } else { cluster.backup().await? };
    let part = PartialFile::beside(file);
    let file_error = |error: std::io::Error| folder_failure(&part.0, &error);
    // A backup contains payloads, so only its owner may read it.
    let created = File::options().write(true).create_new(true).mode(0o600).open(&part.0).await;
    let mut to = created.map_err(file_error)?;
    out.hint(&format!("rev {}, {}", backup.rev(), HumanBytes(backup.size())));
    let bar = bar(global, &backup);
    while let Some(piece) = backup.next_piece().await? {
        to.write_all(&piece).await.map_err(file_error)?;
        bar.set_position(backup.received());
    }
    bar.finish_and_clear();
    to.sync_all().await.map_err(file_error)?;
    let path = part.0.clone();
    let backup = blocking(move || node.verify_backup(&path)).await??;
    tokio::fs::rename(&part.0, file).await.map_err(|error| Failure::file(file, &error))?;
    // Also sync the folder, so that the file's new name survives a power failure.
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let synced = StdFile::open(folder).and_then(|folder| folder.sync_all());
    synced.map_err(|error| Failure::file(folder, &error))?;
    Ok(backup)
}

/// Like [`Failure::file`], but a full disk is no mistake in the command line.
pub(super) fn folder_failure(path: &Path, error: &std::io::Error) -> Failure {
    if !is_lack_of_space(error) {
        return Failure::file(path, error);
    }
    let error = Box::new(std::io::Error::new(error.kind(), format!("{}: {error}", path.display())));
    Failure::Node(NodeError { subject: "BACKUP", exit_code: EXIT_DISK_FULL, error })
}

pub(super) fn is_disk_full(failure: &Failure) -> bool {
    let Failure::Node(error) = failure else { return false };
    std::iter::successors(error.source(), |error| Error::source(*error))
        .any(|error| error.downcast_ref::<std::io::Error>().is_some_and(is_lack_of_space))
}

fn is_lack_of_space(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Creates the progress bar, which is hidden if stderr is not a terminal.
fn bar(global: &Global, backup: &Download) -> ProgressBar {
    if global.quiet || !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(Some(backup.size()), ProgressDrawTarget::stderr());
    let style =
        ProgressStyle::with_template("{bar:30} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left");
    bar.set_style(style.expect("the template is valid"));
    bar
}

/// A temporary file that is deleted on drop unless it was renamed.
struct PartialFile(PathBuf);

impl PartialFile {
    fn beside(file: &Path) -> PartialFile {
        let mut name = file.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.part", std::process::id()));
        PartialFile(file.with_file_name(name))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // An error means that the file was renamed or never created.
        std::fs::remove_file(&self.0).ok();
    }
}

/// Creates a data folder from a backup.
pub(crate) async fn restore(
    out: &Out,
    node: &'static dyn NodeProcess,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let RestoreArgs { data_dir, node_id, .. } = args;
    let copy = if is_dash(&args.file) { Some(copy_of_stdin().await?) } else { None };
    let given = copy.as_ref().map_or(args.file.as_path(), NamedTempFile::path);
    let folder = given.is_dir().then(|| backup_series::select(given)).transpose()?;
    let file = folder.as_ref().map_or_else(|| given.to_owned(), |folder| folder.join(backup_series::STATE));
    let copies = folder.as_ref().map(|folder| folder.join(backup_series::COPIES));
    let wanted = RestoreArgs { file, ..args.clone() };
    let key = args.cluster_key.as_deref().map(read_key).transpose()?;
    let RestoredFolder {
        node,
        cluster_id,
        backup: summary,
        artifact_count,
        restored_count,
        secret_count,
        unreadable_count,
    } = blocking(move || node.restore_backup(&wanted, copies.as_deref(), key.as_ref())).await??;
    let text = format!(
        "{}: cluster {cluster_id} of {node}, from rev {} of cluster {} · state hash {}",
        data_dir.display(),
        summary.rev,
        summary.cluster_id,
        summary.state_hash
    );
    let output = RestoreOutput {
        data_dir,
        node,
        new_cluster_id: cluster_id.clone(),
        artifacts_not_included: artifact_count,
        artifacts_restored: restored_count,
        secrets: secret_count,
        secrets_unreadable: unreadable_count,
        summary,
    };
    out.item(&output, &cluster_id, || text)?;
    if let Some(folder) = folder {
        out.hint(&format!("restored {} with {}", folder.display(), counted(restored_count, "file", "files")));
    }
    let advice = format!("first copy the old nodes' files into {}", data_dir.join("artifacts").display());
    report_artifacts(out, artifact_count, &advice);
    report_key(out, args.cluster_key.is_some(), secret_count, unreadable_count);
    out.hint(&format!("start it: orc server --node-id {node_id} --data-dir {}", data_dir.display()));
    out.hint("other nodes join it with new numbers and empty folders: orc server … --join HOST:PORT");
    out.hint(
        "runs continue from the backup. From version 6 of the rules, they pause before they repeat `effects` or a \
         deployment: see `orc runs list --status paused,cancelling`, then `orc runs resume` or `orc runs terminate`",
    );
    Ok(())
}

fn read_key(file: &Path) -> Result<ClusterKey, Failure> {
    ClusterKey::parse(&read_text(file)?)
        .map_err(|error| Failure::Usage(format!("{} is not a cluster key: {error}", file.display())))
}

fn report_key(out: &Out, has_key: bool, secret_count: usize, unreadable_count: usize) {
    let secrets = counted(secret_count, "secret", "secrets");
    out.hint(&match (has_key, secret_count, unreadable_count) {
        (false, 0, _) => return,
        (false, ..) => format!(
            "warning: {secrets} cannot be decrypted without the cluster.pem of the backup's time: \
             copy it into the folder, or restore with --cluster-key"
        ),
        (true, 0, _) => "the key is copied, but the backup has no secret to check it with".to_owned(),
        (true, _, 0) => format!("the key fits: it decrypts the backup's {secrets}"),
        (true, ..) => format!(
            "warning: the key does not decrypt {unreadable_count} of {secrets}: after the start, `orc doctor` names them"
        ),
    });
    if unreadable_count > 0 {
        out.hint(
            "warning: without a repository's token, orc cannot take pull requests out of the host's merge queue, \
             so the host may merge them: remove them there, or run `orc repo repair` right after the start",
        );
    }
}

/// A restore checks the length of a backup first, so it needs a file. Only the owner can read the copy.
async fn copy_of_stdin() -> Result<NamedTempFile, Failure> {
    let failed =
        |error: std::io::Error| Failure::Usage(format!("stdin cannot be copied into TMPDIR: {error}"));
    let mut stdin = take_stdin().map_err(|error| Failure::file(Path::new("-"), &error))?;
    let copy = NamedTempFile::with_prefix("orc-stdin-").map_err(failed)?;
    let mut file = copy.reopen().map_err(failed)?;
    tokio::select! {
        copied = blocking(move || std::io::copy(&mut stdin, &mut file)) => copied?.map(|_| copy).map_err(failed),
        () = interrupted() => Err(Failure::Interrupted),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::Unexpected(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_no_usage_error() {
        let failure = |kind: ErrorKind| folder_failure(Path::new("backups"), &kind.into());
        assert!(is_disk_full(&failure(ErrorKind::StorageFull)));
        assert!(is_disk_full(&failure(ErrorKind::QuotaExceeded)));
        assert!(matches!(failure(ErrorKind::NotFound), Failure::Usage(_)));
    }
}
