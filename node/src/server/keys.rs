//! The key files of a data folder: the cluster key, and the local key for `orc --local`.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use orc_domain::AccessMode;
use orc_raft::store::{create_folder, replace_file};
use orc_runtime::jobs::Jobs;
use orc_runtime::tls::{ClusterKey, KEY_FILE, KeySource, Trust};
use orc_services::access::redeem;

use super::{ServerError, with_file};
use crate::config::{HttpTls, ServerConfig, Start};

/// Opens the cluster key. A new node without one generates it, or gets it with its invitation.
pub async fn open_cluster_key(
    config: &ServerConfig,
    is_first_start: bool,
) -> Result<Option<Trust>, ServerError> {
    let (path, source) = match &config.access.cluster_key {
        Some(path) => (path.clone(), KeySource::External),
        None => (config.data_dir.join(KEY_FILE), KeySource::DataFolder),
    };
    if source == KeySource::DataFolder
        && !with_file(&path, |path| Ok(path.symlink_metadata().is_ok())).await?
    {
        let key = if is_first_start { first_key(config).await? } else { None };
        let Some(key) = key else { return Ok(None) };
        with_file(&config.data_dir, create_folder).await?;
        with_file(&path, move |path| Ok(key.write(path))).await??;
    }
    let trust = with_file(&path, move |path| Ok(Trust::open(path, source))).await??;
    // An earlier start that failed may have left a key behind.
    let invitation = config.access.invite.as_ref().filter(|_| is_first_start);
    if invitation.is_some_and(|invitation| redeem::names_other_key(&invitation.0, &trust.key())) {
        return Err(ServerError::KeyOfOtherCluster(path));
    }
    Ok(Some(trust))
}

async fn first_key(config: &ServerConfig) -> Result<Option<ClusterKey>, ServerError> {
    match (&config.start, &config.access.invite, config.access.mode) {
        (Start::Join(members), Some(invitation), _) => {
            redeem::fetch_key(members, config.node_id, &invitation.0)
                .await
                .map(Some)
                .map_err(ServerError::Replica)
        }
        (_, Some(_), _) => Err(ServerError::InviteWithoutJoin),
        (Start::Existing, None, _) | (_, None, AccessMode::Open) => Ok(None),
        (Start::Join(_), None, _) if config.founding.expected_count.is_some() => {
            Err(ServerError::NoSharedKey)
        }
        (Start::Join(_), None, _) => Err(ServerError::NoClusterKey),
        (Start::Bootstrap, None, _) => Ok(Some(ClusterKey::generate())),
    }
}

/// The file that makes its readers administrators while this process runs.
pub struct LocalKey {
    path: PathBuf,
    fields: toml::Table,
    /// With the operator's own certificate, the cluster's authority is of no use to clients.
    names_authority: bool,
}

impl LocalKey {
    /// `url` is the address for other machines.
    pub fn new(config: &ServerConfig, mut bound: SocketAddr, url: String, token: String) -> LocalKey {
        match bound.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => bound.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => bound.set_ip(Ipv6Addr::LOCALHOST.into()),
            IpAddr::V4(_) | IpAddr::V6(_) => {}
        }
        // Plain HTTP stays on this machine, and works even if the certificate has expired.
        let fields = [("address", format!("http://{bound}")), ("url", url), ("token", token)];
        let fields = fields.into_iter().map(|(name, text)| (name.to_owned(), text.into())).collect();
        let names_authority = !matches!(config.access.tls, HttpTls::Files(_));
        LocalKey { path: config.data_dir.join("local.key"), fields, names_authority }
    }

    /// Writes the file, and starts the job that rewrites it whenever the cluster key changes.
    pub async fn publish(self, trust: Option<&Trust>, jobs: &Jobs) -> Result<(), ServerError> {
        let trust = trust.filter(|_| self.names_authority);
        let changes = trust.map(Trust::changes);
        self.write(trust.map(Trust::key)).await?;
        let Some(changes) = changes else { return Ok(()) };
        jobs.spawn("localKey", (Arc::new(self), changes), |(file, mut changes)| async move {
            while changes.changed().await.is_ok() {
                let key = changes.borrow_and_update().clone();
                if let Err(error) = file.write(Some(key)).await {
                    tracing::warn!(%error, "the local key still names the previous authority");
                }
            }
        });
        Ok(())
    }

    async fn write(&self, key: Option<Arc<ClusterKey>>) -> Result<(), ServerError> {
        let mut fields = self.fields.clone();
        fields.extend(key.map(|key| ("ca".to_owned(), key.authority_pem().into())));
        with_file(&self.path, move |path| replace_file(path, fields.to_string().as_bytes())).await
    }
}
