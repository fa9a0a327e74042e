//! Protects folders from other users of the machine.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// Restricts access to an existing folder, so that only its owner and its group can use it. The group keeps
/// its permissions, because shared volumes rely on them. This call blocks.
pub fn exclude_other_users(folder: &Path) {
    const OTHERS: u32 = 0o007;
    if let Ok(mode) = fs::metadata(folder).map(|found| found.permissions().mode())
        && mode & OTHERS != 0
    {
        // Ignore errors. The node must run even if another user owns the folder, or if the file system does
        // not support permissions.
        let _ = fs::set_permissions(folder, Permissions::from_mode(mode & !OTHERS));
    }
}
