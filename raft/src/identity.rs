//! The file `identity.toml` records the cluster, node, format and incarnation of a data folder. The
//! incarnation is a random id that changes when the folder is emptied, so the cluster notices lost data.

use std::{fs, io, path::Path};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    error::StartError,
    store::files::{create_folder, replace, start_error},
};

/// The format version of the whole data folder.
pub const FORMAT: u32 = 1;
pub(crate) const FILE: &str = "identity.toml";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub format: u32,
    /// A random id, chosen when the cluster is created.
    pub cluster_id: Uuid,
    /// A node id is never reused within a cluster.
    pub node_id: u64,
    /// Random id of this folder, chosen at its first use.
    pub incarnation: Uuid,
}

impl Identity {
    /// Returns `None` if the folder has no identity yet.
    pub fn read(data: &Path) -> Result<Option<Identity>, StartError> {
        let path = data.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(StartError::File { path, source }),
        };
        let known = |format| StartError::Format { path: data.to_owned(), stored: format, known: FORMAT };
        if let Ok(OnlyFormat { format }) = toml::from_str(&text)
            && format != FORMAT
        {
            return Err(known(format));
        }
        toml::from_str(&text).map(Some).map_err(|source| StartError::Identity { path, source: source.into() })
    }

    /// Fails if a folder without an identity has data, or a restore that did not finish.
    pub fn check_unused(data: &Path) -> Result<(), StartError> {
        if data.join(super::store::GROUP).exists() {
            return Err(StartError::IdentityMissing { path: data.join(FILE) });
        }
        let path = data.join(crate::backup::RESTORING);
        if path.exists() { Err(StartError::Restoring { path }) } else { Ok(()) }
    }

    /// Reads the identity of a data folder and checks that the folder belongs to this node. On first use, a
    /// new identity is written and synced. If `cluster_id` is `None`, the new identity gets a random cluster
    /// id.
    pub fn open(data: &Path, node_id: u64, cluster_id: Option<Uuid>) -> Result<Identity, StartError> {
        let Some(stored) = Identity::read(data)? else { return Identity::create(data, node_id, cluster_id) };
        if stored.node_id != node_id {
            return Err(StartError::OtherNode {
                path: data.to_owned(),
                stored: stored.node_id,
                given: node_id,
            });
        }
        match cluster_id {
            Some(given) if given != stored.cluster_id => {
                Err(StartError::OtherCluster { path: data.to_owned(), stored: stored.cluster_id, given })
            }
            Some(_) | None => Ok(stored),
        }
    }

    fn create(data: &Path, node_id: u64, cluster_id: Option<Uuid>) -> Result<Identity, StartError> {
        let path = data.join(FILE);
        Identity::check_unused(data)?;
        let cluster_id = cluster_id.unwrap_or_else(Uuid::new_v4);
        let identity = Identity { format: FORMAT, cluster_id, node_id, incarnation: Uuid::new_v4() };
        let text = toml::to_string(&identity).expect("four plain fields");
        create_folder(data).map_err(start_error(data))?;
        replace(&path, text.as_bytes()).map_err(start_error(path))?;
        Ok(identity)
    }
}

#[derive(Deserialize)]
struct OnlyFormat {
    format: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder() -> tempfile::TempDir {
        tempfile::tempdir().unwrap()
    }

    #[test]
    fn a_folder_keeps_its_identity() {
        let folder = folder();
        let first = Identity::open(folder.path(), 3, None).unwrap();
        assert_eq!(Identity::open(folder.path(), 3, None).unwrap(), first);
        assert_eq!(Identity::open(folder.path(), 3, Some(first.cluster_id)).unwrap(), first);
        assert_eq!(Identity::read(folder.path()).unwrap(), Some(first));
    }

    #[test]
    fn another_node_or_cluster_is_refused() {
        let folder = folder();
        Identity::open(folder.path(), 3, None).unwrap();
        let other_node = Identity::open(folder.path(), 4, None).unwrap_err();
        assert!(matches!(other_node, StartError::OtherNode { stored: 3, given: 4, .. }));
        let other_cluster = Identity::open(folder.path(), 3, Some(Uuid::nil())).unwrap_err();
        assert!(matches!(other_cluster, StartError::OtherCluster { .. }));
        assert_eq!(other_cluster.exit_code(), 74);
    }

    #[test]
    fn unknown_formats_and_damaged_files_are_refused() {
        let folder = folder();
        fs::write(folder.path().join(FILE), "format = 9\nwhatever = 1\n").unwrap();
        assert!(matches!(Identity::open(folder.path(), 3, None), Err(StartError::Format { stored: 9, .. })));
        fs::write(folder.path().join(FILE), "format = 1\nnode").unwrap();
        assert!(matches!(Identity::open(folder.path(), 3, None), Err(StartError::Identity { .. })));
    }

    #[test]
    fn data_without_identity_is_refused() {
        let folder = folder();
        fs::create_dir(folder.path().join("group-0")).unwrap();
        assert!(matches!(Identity::open(folder.path(), 3, None), Err(StartError::IdentityMissing { .. })));
    }
}
