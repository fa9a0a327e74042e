//! Pipes for a program's two streams, which a process that is no child of the worker can open by their paths.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use tokio::process::{Child, Command};

/// The pipes of standard output and standard error.
pub(crate) struct NamedPipes([NamedPipe; 2]);

/// Both ends are open from the start, so a script that replaces the path cannot redirect the worker.
struct NamedPipe {
    path: PathBuf,
    reader: OwnedFd,
    writer: File,
}

impl NamedPipes {
    /// The worker's user and group may write to the pipes.
    pub(crate) fn create(folder: &Path) -> io::Result<Self> {
        Ok(Self([NamedPipe::create(folder)?, NamedPipe::create(folder)?]))
    }

    pub(crate) fn paths(&self) -> [&Path; 2] {
        self.0.each_ref().map(|pipe| pipe.path.as_path())
    }

    /// Whether the first pipe has unread bytes.
    pub(crate) fn has_output(&self) -> bool {
        rustix::io::ioctl_fionread(&self.0[0].reader).is_ok_and(|count| count > 0)
    }

    /// Starts a program that writes to the pipes too.
    pub(super) fn spawn(self, mut command: Command) -> io::Result<Child> {
        let [stdout, stderr] = self.0;
        let child = command.stdout(stdout.writer).stderr(stderr.writer).spawn()?;
        super::streams::with_readers(child, stdout.reader, stderr.reader)
    }
}

impl NamedPipe {
    fn create(folder: &Path) -> io::Result<Self> {
        let path = folder.join(format!("stream-{}", crate::random_name()));
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
        let end = |flags| open(&path, flags | OFlags::CLOEXEC | OFlags::NOFOLLOW, Mode::empty());
        let reader = end(OFlags::RDONLY | OFlags::NONBLOCK)?;
        let writer = File::from(end(OFlags::WRONLY)?);
        writer.set_permissions(Permissions::from_mode(0o660))?;
        Ok(Self { path, reader, writer })
    }
}
