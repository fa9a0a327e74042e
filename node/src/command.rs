//! Implements the commands that need the node's code: `orc server` and the commands that verify and restore
//! backups.

use std::{io, path::Path};

use futures::future::BoxFuture;
use orc_cli::{
    BackupSummary, Failure, NodeError, NodeProcess, Out, RestoreArgs, RestoredFolder, ServerArgs,
    logging::{self, LogFormat},
    note, stop_requested,
};
use orc_client::wire::Timestamp;
use orc_domain::{Artifact, NodeId};
use orc_raft::backup::{self, BackupError, BackupManifest};
use orc_runtime::tls::ClusterKey;
use orc_services::{artifacts::backup::verify_copy, settings::Secrets};
use orc_workflow::text;
use serde_json::Value;

use crate::{
    config::{self, ConfigErrors, Layer, Layers, ServerConfig},
    restored_files, server,
};

/// The implementation of [`NodeProcess`] that the `orc` binary passes to the command-line interface.
pub struct Process;

impl NodeProcess for Process {
    fn serve<'a>(&'a self, verbose: u8, args: &'a ServerArgs) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(run(verbose, args))
    }

    fn verify_backup(&self, file: &Path) -> Result<BackupSummary, Failure> {
        Ok(summary(&backup::verify(file).map_err(backup_failure)?))
    }

    fn list_backup_files(&self, file: &Path, scratch: &Path) -> Result<Vec<Artifact>, Failure> {
        backup::list_files(file, scratch).map_err(backup_failure)
    }

    fn verify_copy(&self, path: &Path, file: &Artifact) -> io::Result<()> {
        verify_copy(path, file)
    }

    fn restore_backup(
        &self,
        args: &RestoreArgs,
        copies: Option<&Path>,
        key: Option<&ClusterKey>,
    ) -> Result<RestoredFolder, Failure> {
        let mut restored_count = 0;
        let mut copy_files = |files: &[Artifact], to: &Path| {
            let Some(from) = copies else { return Ok(()) };
            restored_files::copy(files, from, to, args.allow_missing).map(|count| restored_count = count)
        };
        let restored =
            backup::restore_with_files(&args.file, &args.data_dir, args.node_id, key, &mut copy_files)
                .map_err(backup_failure)?;
        Ok(RestoredFolder {
            node: NodeId(restored.node_id).to_string(),
            cluster_id: restored.cluster_id.to_string(),
            backup: summary(&restored.manifest),
            artifact_count: restored.artifact_count - restored_count,
            restored_count,
            secret_count: restored.secret_count,
            unreadable_count: restored.unreadable_count,
        })
    }
}

fn backup_failure(error: BackupError) -> Failure {
    let exit_code = u8::try_from(error.exit_code()).unwrap_or(1);
    Failure::Node(NodeError { subject: "BACKUP", exit_code, error: Box::new(error) })
}

/// A syntax error quotes its line of the file, which can hold a credential.
fn config_failure(errors: ConfigErrors) -> Failure {
    Failure::Config(errors.0.into_iter().map(config::without_credentials).collect())
}

fn summary(manifest: &BackupManifest) -> BackupSummary {
    BackupSummary {
        rev: manifest.rev(),
        state_hash: format!("{:016x}", manifest.state_hash),
        cluster_id: manifest.cluster_id.to_string(),
        made_by: NodeId(manifest.node_id).to_string(),
        made_at: Timestamp(manifest.made_at),
        version: manifest.version.clone(),
    }
}

async fn run(verbose: u8, args: &ServerArgs) -> Result<(), Failure> {
    let layers = layers(args).map_err(config_failure)?;
    if args.print_config {
        let file = config::commented_file(&layers).map_err(config_failure)?;
        file.notes.iter().for_each(|text| note(&format!("note: {text}")));
        return Out::raw(file.text.as_bytes());
    }
    let format = layers.log_format();
    logging::start("info", verbose, format);
    let ended = run_with(&layers, args).await;
    match format {
        LogFormat::Text => ended,
        LogFormat::Json => ended.map_err(Failure::log),
    }
}

async fn run_with(layers: &Layers, args: &ServerArgs) -> Result<(), Failure> {
    let mut config = ServerConfig::of_layers(layers).map_err(config_failure)?;
    config.has_movable_clock = args.movable_clock;
    match config.log_format {
        LogFormat::Text => config.notes.iter().for_each(|text| note(&format!("note: {text}"))),
        LogFormat::Json => config.notes.iter().for_each(|text| tracing::info!("{text}")),
    }
    let temporary = config.ephemeral.then(|| config.data_dir.clone());
    let variables = variables().map_err(config_failure)?;
    let secrets =
        Secrets::load(config.secrets_file.as_deref(), variables.into_iter()).map_err(config_failure)?;
    let ended = server::run(config, secrets, shutdown(args.exit_with_stdin)).await;
    if let Some(folder) = temporary {
        // If the removal fails, the operating system will eventually clean up the temporary folder.
        tokio::fs::remove_dir_all(folder).await.ok();
    }
    ended.map_err(|error| {
        let exit_code = error.exit_code();
        Failure::Node(NodeError { subject: "SERVER", exit_code, error: Box::new(error) })
    })
}

/// Reads the settings from the configuration file, the environment and the flags.
fn layers(args: &ServerArgs) -> Result<Layers, ConfigErrors> {
    let mut layers = Vec::new();
    if let Some(path) = &args.config {
        let file = path.display().to_string();
        let text = text::read(path).map_err(|error| ConfigErrors(vec![format!("{file}: {error}")]))?;
        layers.push(Layer::of_toml(&text, &file)?);
    }
    layers.push(Layer::of_environment(variables()?.into_iter()));
    layers.push(of_flags(args)?);
    Ok(Layers(layers))
}

/// Returns the `ORC_*` environment variables. Other variables are skipped, so they need not be valid UTF-8.
fn variables() -> Result<Vec<(String, String)>, ConfigErrors> {
    let own = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ORC_"));
    own.map(|(name, value)| match (name.to_str(), value.into_string()) {
        (Some(name), Ok(value)) => Ok((name.to_owned(), value)),
        _ => Err(ConfigErrors(vec![format!("{}: must be text in UTF-8", name.display())])),
    })
    .collect()
}

fn of_flags(args: &ServerArgs) -> Result<Layer, ConfigErrors> {
    let mut layer = Layer::default();
    let wrong: Vec<String> = args.set.iter().filter_map(|pair| layer.set_pair(pair).err()).collect();
    if !wrong.is_empty() {
        return Err(ConfigErrors(wrong));
    }
    let cluster_key = args.cluster_key.as_ref().map(|path| path.display().to_string());
    let texts = [
        ("node-id", &args.node_id),
        ("data-dir", &args.data_dir),
        ("listen", &args.listen),
        ("peer-listen", &args.peer_listen),
        ("advertise", &args.advertise),
        ("public-url", &args.public_url),
        ("access", &args.access),
        ("cluster-key", &cluster_key),
        ("bootstrap-expect", &args.bootstrap_expect),
        ("invite", &args.invite),
        ("preset", &args.preset),
        ("secrets-file", &args.secrets_file),
    ];
    for (key, text) in texts {
        if let Some(text) = text {
            layer.set(key, Value::from(text.as_str()), &format!("--{key}"));
        }
    }
    for (key, list) in [("hosts", &args.hosts), ("browser-origins", &args.browser_origins)] {
        if !list.is_empty() {
            layer.set(key, Value::from(list.clone()), &format!("--{key}"));
        }
    }
    if let Some(format) = &args.log_format {
        layer.set("log.format", Value::from(format.as_str()), "--log-format");
    }
    // `--bootstrap` and `--join` are mutually exclusive. Passing one flag therefore clears the other setting,
    // even if it was set in the configuration file or the environment.
    if args.bootstrap {
        layer.set("bootstrap", Value::Bool(true), "--bootstrap");
        layer.set("join", Value::Array(Vec::new()), "--bootstrap");
    }
    if !args.join.is_empty() {
        layer.set("bootstrap", Value::Bool(false), "--join");
        layer.set("join", Value::from(args.join.clone()), "--join");
    }
    Ok(layer)
}

/// Waits for a shutdown signal. If `with_stdin` is set, closing stdin also ends the wait.
fn shutdown(with_stdin: bool) -> impl Future<Output = ()> {
    let stop = stop_requested();
    async move {
        tokio::select! {
            () = stop => {}
            () = stdin_closed(), if with_stdin => {}
        }
    }
}

/// Returns when stdin is closed. A dedicated thread reads stdin, because a blocking task would delay the
/// shutdown of the runtime.
async fn stdin_closed() {
    let (closed, receiver) = tokio::sync::oneshot::channel();
    let spawned = std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        // Discard all input. A read error is treated like the end of the input.
        std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink()).ok();
        closed.send(()).ok();
    });
    match spawned {
        // An error means that the reader thread has ended. Treat this as if stdin were closed.
        Ok(_) => drop(receiver.await),
        Err(_) => std::future::pending().await,
    }
}
