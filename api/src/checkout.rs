//! The requests with which a worker reads the repository of its task through a node.

use serde::{Deserialize, Serialize};

/// The body of `POST /tasks/{id}/checkout`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadRepository {
    /// The fencing token of the attempt.
    pub token: u64,
    /// A request for `git upload-pack` in version 2 of git's protocol.
    #[serde(default)]
    pub upload_pack: String,
    /// A file of Git LFS to read instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lfs: Option<LfsObject>,
    /// Sends `uploadPack` to another repository of the same host, such as `acme/lib`. It needs a grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submodule: Option<String>,
    /// Asks the nodes to keep the commit for checkpoints instead. The answer is `true` or `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep: bool,
}

impl ReadRepository {
    /// The size of the largest answer that a worker accepts.
    pub const BYTES_MAX: u64 = 20 << 30;
}

/// A file of Git LFS, as its pointer describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LfsObject {
    /// The SHA-256 hash of the content, in hexadecimal digits.
    pub oid: String,
    /// The length of the content in bytes.
    pub size: u64,
}

impl LfsObject {
    /// The file's place in a `.git` folder, or `None` if `oid` is not a hash.
    #[must_use]
    pub fn path(&self) -> Option<String> {
        let oid = &self.oid;
        let is_hash = oid.len() == 64 && oid.bytes().all(|digit| digit.is_ascii_hexdigit());
        is_hash.then(|| format!("lfs/objects/{}/{}/{oid}", &oid[..2], &oid[2..4]))
    }
}
