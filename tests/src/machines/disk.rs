//! A simulated disk, backed by a mounted file system image. A simulated power failure discards all unsynced
//! data.

use std::{
    fmt,
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use super::run;

/// The file system of a disk, used with its default options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
}

impl fmt::Display for FileSystem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Xfs => "XFS",
        })
    }
}

/// A mounted disk.
pub struct Disk {
    pub file_system: FileSystem,
    image: PathBuf,
    mount: PathBuf,
}

impl Disk {
    /// Creates and mounts a disk of this size.
    pub fn new(folder: &Path, name: &str, file_system: FileSystem, mebibytes: u64) -> Result<Self> {
        let image = folder.join(format!("{name}.img"));
        let disk = Disk { file_system, image, mount: folder.join(name) };
        fs::create_dir(&disk.mount)?;
        File::create(&disk.image)?.set_len(mebibytes << 20)?;
        let image = text(&disk.image)?;
        match file_system {
            FileSystem::Ext4 => run("mkfs.ext4", &["-q", "-F", image])?,
            FileSystem::Xfs => run("mkfs.xfs", &["-q", image])?,
        };
        disk.on()?;
        Ok(disk)
    }

    /// The folder where the disk is mounted.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// The kernel's device number.
    pub fn number(&self) -> Result<String> {
        Ok(run("mountpoint", &["-d", text(&self.mount)?])?.trim().to_owned())
    }

    pub fn on(&self) -> Result<()> {
        run("mount", &["-o", "loop", text(&self.image)?, text(&self.mount)?]).map(drop)
    }

    /// Cuts the power: from now on every write fails, and unsynced data is lost. If a sync is in progress,
    /// ext4 may report success even though the data of that sync is lost too.
    pub fn power_off(&self) -> Result<()> {
        run("xfs_io", &["-x", "-c", "shutdown", text(&self.mount)?]).map(drop)
    }

    /// Unmounts the disk. All processes must have stopped using it.
    pub fn off(&self) -> Result<()> {
        run("umount", &[text(&self.mount)?]).map(drop)
    }

    /// Blocks all writes until the returned guard is dropped. The guard thaws the disk even if a test fails.
    /// Otherwise, blocked processes could not exit, and the disk could not be unmounted.
    pub fn freeze(&self) -> Result<Frozen<'_>> {
        run("fsfreeze", &["-f", text(&self.mount)?])?;
        Ok(Frozen(self))
    }

    /// Fills the disk completely, or frees the space again.
    pub fn fill(&self, full: bool) -> Result<()> {
        let filler = self.mount.join("filler");
        if !full {
            return Ok(fs::remove_file(&filler)?);
        }
        let to = format!("of={}", text(&filler)?);
        // `dd` fails when the disk is full.
        let filled = run("dd", &["if=/dev/zero", &to, "bs=4k", "status=none"]);
        ensure!(filled.is_err(), "the disk did not fill up");
        Ok(())
    }
}

/// A disk whose writes are blocked.
#[must_use = "dropping this value unblocks the disk"]
pub struct Frozen<'a>(&'a Disk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let thawed = text(&self.0.mount).and_then(|mount| run("fsfreeze", &["-u", mount]));
        if let Err(error) = thawed {
            eprintln!("could not thaw {}: {error}", self.0.mount.display());
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.off() {
            eprintln!("could not unmount {}: {error}", self.mount.display());
        }
    }
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path in UTF-8")
}
