//! Protects folders from other users of the machine.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// Closes an existing folder to all users except its owner and its group. The group keeps its permissions,
/// because shared volumes rely on them. This call blocks.
pub fn exclude_other_users(folder: &Path) {
    const OTHERS: u32 = 0o007;
    if let Ok(mode) = fs::metadata(folder).map(|found| found.permissions().mode())
        && mode & OTHERS != 0
    {
        // The node must also run if the folder has another owner, or if its file system has no permissions.
        let _ = fs::set_permissions(folder, Permissions::from_mode(mode & !OTHERS));
    }
}
