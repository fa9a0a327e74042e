//! The key, the access mode and the tokens of a local cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use orc_client::{
    Client, ClientBuilder, Error,
    contexts::Context,
    wire::{AccessMode, CreateToken, TokenRole, TokenTtl},
};
use orc_runtime::tls::{ClusterKey, KEY_FILE};
use tokio::time::{Instant, sleep};

use super::{DevError, FORMATION_TIMEOUT, NodePlan, Plan};
use crate::private_file;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Access {
    /// Calls need no token
    Open,
    /// Calls need a token, and use TLS
    On,
}

/// The files with which clients reach a local cluster whose access is on.
#[derive(Debug, Clone)]
pub(crate) struct Credentials {
    pub(crate) ca: PathBuf,
    pub(crate) admin_token: PathBuf,
    pub(crate) worker_token: PathBuf,
}

impl Credentials {
    pub(crate) fn admin(&self) -> ClientBuilder {
        Client::builder().ca(&self.ca).token_file(&self.admin_token)
    }
}

/// Gives each node the cluster's key. A new node copies it from another one, since it may have been rotated.
pub(crate) fn distribute_key(plan: &Plan) -> Result<(), DevError> {
    let (present, missing): (Vec<_>, Vec<_>) =
        plan.nodes.iter().map(|node| node.data_dir.join(KEY_FILE)).partition(|path| path.exists());
    let pem = match present.first() {
        Some(path) => fs::read_to_string(path).map_err(file_error(path))?,
        None => ClusterKey::generate().to_pem(),
    };
    missing.iter().try_for_each(|path| write(path, &pem))
}

/// Waits for a node, and switches to the wanted mode. Without a wish, the cluster keeps its mode. Returns the
/// credentials unless access is open.
pub(crate) async fn prepare(plan: &Plan, wanted: Option<Access>) -> Result<Option<Credentials>, DevError> {
    let deadline = Instant::now() + FORMATION_TIMEOUT;
    let mut nodes = plan.nodes.iter().cycle();
    loop {
        match prepare_at(nodes.next().expect("a plan has nodes"), &plan.folder, wanted).await {
            Err(DevError::Access(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Err(DevError::Access(error)) if wanted.is_none() => {
                tracing::warn!(%error, "the access mode is unknown, so no token is used");
                return Ok(None);
            }
            result => return result,
        }
    }
}

async fn prepare_at(
    node: &NodePlan,
    folder: &Path,
    wanted: Option<Access>,
) -> Result<Option<Credentials>, DevError> {
    let context = Context::local(&node.data_dir)?;
    let builder = Client::builder().context(&context).timeout(CALL_TIMEOUT);
    let mut mode = builder.clone().without_retries().build()?.access().me().await?.mode;
    let local = builder.clone().build()?;
    let wanted = wanted.map(|wanted| if wanted == Access::On { AccessMode::On } else { AccessMode::Open });
    if let Some(wanted) = wanted.filter(|wanted| *wanted != mode) {
        mode = local.access().set_mode(wanted).await?.mode;
    }
    if mode == AccessMode::Open {
        return Ok(None);
    }
    let folder = std::path::absolute(folder).map_err(file_error(folder))?;
    let [ca, admin_token, worker_token] =
        ["ca.pem", "admin.token", "worker.token"].map(|name| folder.join(name));
    write(&ca, &local.access().ca().await?)?;
    for (path, name, role) in
        [(&admin_token, "dev", TokenRole::Admin), (&worker_token, "dev-worker", TokenRole::Worker)]
    {
        if !is_accepted(builder.clone().token_file(path)).await? {
            let mut request = CreateToken::new(name, [role]);
            request.ttl = Some(TokenTtl::Never);
            write(path, &local.access().create_token(&request).await?.token)?;
        }
    }
    Ok(Some(Credentials { ca, admin_token, worker_token }))
}

async fn is_accepted(builder: ClientBuilder) -> Result<bool, Error> {
    let Ok(client) = builder.build() else { return Ok(false) };
    match client.access().me().await {
        Err(error) if error.is_retryable() => Err(error),
        answer => Ok(answer.is_ok()),
    }
}

fn write(path: &Path, text: &str) -> Result<(), DevError> {
    private_file::write(path, text).map_err(file_error(path))
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> DevError {
    move |source| DevError::Folder { path: path.to_owned(), source }
}
