//! The cluster key of a running node. A change reaches the disk before the node uses it.

use std::{path::PathBuf, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{ClusterKey, KeyError, KeyState};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySource {
    /// The node rewrites the file during a rotation.
    DataFolder,
    /// The operator changes the file, and the node only reads it.
    External,
}

/// Clones share the key. The calls that open or change it block.
#[derive(Debug, Clone)]
pub struct Trust {
    source: KeySource,
    /// The lock serializes changes.
    path: Arc<Mutex<PathBuf>>,
    key: watch::Sender<Arc<ClusterKey>>,
}

impl Trust {
    pub fn open(path: impl Into<PathBuf>, source: KeySource) -> Result<Trust, KeyError> {
        let path = path.into();
        let key = watch::Sender::new(Arc::new(ClusterKey::read(&path)?));
        Ok(Trust { source, path: Arc::new(Mutex::new(path)), key })
    }

    pub fn source(&self) -> KeySource {
        self.source
    }

    pub fn key(&self) -> Arc<ClusterKey> {
        self.key.borrow().clone()
    }

    /// Notifies its holder of each step of a rotation.
    pub fn changes(&self) -> watch::Receiver<Arc<ClusterKey>> {
        self.key.subscribe()
    }

    /// Takes the next step of a rotation. Does nothing if the key has already left the state `from`.
    pub fn advance(&self, from: KeyState, now_ms: u64) -> Result<(), KeyError> {
        self.store(|key| if key.state() == from { key.advance(now_ms) } else { Ok(key.clone()) })
    }

    /// Adopts the key of a node that is one step ahead.
    pub fn install(&self, key: ClusterKey) -> Result<(), KeyError> {
        self.store(|_| Ok(key))
    }

    /// Reads the file again, and adopts it if it is one step ahead.
    pub fn reload(&self) -> Result<(), KeyError> {
        let path = self.path.lock();
        let key = ClusterKey::read(&path)?;
        if self.is_change(&key)? {
            self.key.send_replace(Arc::new(key));
        }
        Ok(())
    }

    fn store(
        &self,
        change: impl FnOnce(&ClusterKey) -> Result<ClusterKey, KeyError>,
    ) -> Result<(), KeyError> {
        let path = self.path.lock();
        let key = change(&self.key())?;
        if self.is_change(&key)? {
            if self.source == KeySource::External {
                return Err(KeyError::External);
            }
            key.write(&path)?;
            self.key.send_replace(Arc::new(key));
        }
        Ok(())
    }

    /// Fails for any change but the next step, because it would separate the node from its peers.
    fn is_change(&self, key: &ClusterKey) -> Result<bool, KeyError> {
        let (from, to) = (self.key().state(), key.state());
        if from == to || to.follows(from) { Ok(from != to) } else { Err(KeyError::NotNextStep { from, to }) }
    }
}
