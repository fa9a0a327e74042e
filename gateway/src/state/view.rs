//! State keys and their versions as the API shows them.

use orc_api::{StateEntry, StateVersion};
use orc_domain::{ChangeOrigin, KeyRecord, VersionRecord};

use crate::render::{raw, time};

/// Converts a key to its API form. Returns `None` if the key has no value.
pub fn entry(record: &KeyRecord) -> Option<StateEntry> {
    let value = raw(record.value.as_ref()?);
    let (key, expires_at) = (record.key.to_string(), record.expires_at.map(time));
    Some(StateEntry { key, value, version: record.version, rev: record.rev, expires_at })
}

pub fn version(record: &VersionRecord) -> StateVersion {
    let value = record.value.as_ref().map(raw);
    let restored_from = match record.origin {
        ChangeOrigin::Write | ChangeOrigin::Expiry => None,
        ChangeOrigin::Version(version) => Some(version.to_string()),
        ChangeOrigin::Snapshot(snapshot) => Some(snapshot.to_string()),
    };
    StateVersion { version: record.version, value, rev: record.rev, at: time(record.at), restored_from }
}
