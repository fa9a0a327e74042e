//! The volume of a pod, as its worker sees it. Its shared folders are mounted elsewhere, so they are never replaced.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use orc_internal::pod::{self as layout, Mount, Plan};
use tokio::net::UnixListener;

use crate::files::{about, empty_folder};
use crate::job::ConfinedFolders;

const LAUNCHER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/launcher"));

#[derive(Debug)]
pub(crate) struct Volume {
    root: PathBuf,
    /// The workspace, or the task without one, whose files are in the shared folders.
    occupant: OnceLock<String>,
}

impl Volume {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), occupant: OnceLock::new() }
    }

    /// The kubelet would create a missing folder for root, and git would then distrust the workspace.
    pub(super) fn prepare(&self, plan: &Plan) -> io::Result<()> {
        let mut folders = vec![
            (self.path(layout::WORKSPACE), 0o755),
            (self.path(layout::HOME), 0o755),
            (self.path(layout::TEMP), 0o1777),
            (self.path(layout::ATTEMPTS), 0o755),
            (self.path(layout::PROGRAMS), 0o755),
            (self.root.join(layout::WORKER_TEMP), 0o700),
            (self.workspaces(), 0o700),
        ];
        let names = plan.containers.keys().chain(plan.services.values().map(|service| &service.container));
        let names = names.cloned().chain(plan.pullers().map(|(name, _)| name));
        folders.extend(names.map(|name| (self.path(layout::SOCKETS).join(name), 0o755)));
        folders.extend(plan.services.values().map(|service| (self.marks(&service.container), 0o777)));
        for (folder, mode) in folders {
            // This also clears the setgid bit of the volume, which every new folder would inherit.
            fs::create_dir_all(&folder)
                .and_then(|()| fs::set_permissions(&folder, Permissions::from_mode(mode)))
                .map_err(about(&folder))?;
        }
        let launcher = self.path(layout::PROGRAMS).join(layout::LAUNCHER);
        fs::write(&launcher, LAUNCHER)
            .and_then(|()| fs::set_permissions(&launcher, Permissions::from_mode(0o755)))
            .map_err(about(&launcher))
    }

    /// Returns whether this is the first start of the pod's worker.
    pub(super) fn record_start(&self) -> io::Result<bool> {
        let mark = self.root.join("started");
        match fs::File::create_new(&mark) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            created => created.map(|_| true).map_err(about(&mark)),
        }
    }

    /// Opens the socket that a container sees.
    pub(super) fn listen(&self, container: &str) -> io::Result<UnixListener> {
        let path = self.path(layout::SOCKETS).join(container).join(layout::SOCKET);
        // A launcher exits if its socket refuses a connection, so the socket gets its name when it listens.
        let draft = path.with_file_name("draft");
        let listener = UnixListener::bind(&draft).map_err(about(&draft))?;
        // The container may have another user, and only it mounts this folder.
        fs::set_permissions(&draft, Permissions::from_mode(0o777))?;
        fs::rename(&draft, &path).map(|()| listener)
    }

    pub(super) fn path(&self, folder: Mount) -> PathBuf {
        self.root.join(folder.source)
    }

    pub(super) fn marks(&self, container: &str) -> PathBuf {
        self.path(layout::MARKS).join(container)
    }

    /// The base of the worker's own files about its workspace.
    pub(crate) fn workspaces(&self) -> PathBuf {
        self.root.join("workspaces")
    }

    /// The folder that has the home and the `/tmp` of scripts.
    pub(crate) fn confined(&self) -> PathBuf {
        self.path(layout::HOME).parent().expect("the home is in a folder").to_owned()
    }

    /// The folders in which scripts keep files.
    pub(crate) fn folders(&self) -> [PathBuf; 3] {
        [layout::WORKSPACE, layout::HOME, layout::TEMP].map(|folder| self.path(folder))
    }

    /// Gives the shared folders to a workspace, and returns its working folder.
    pub(crate) fn enter(&self, id: &str, private: &Path) -> io::Result<PathBuf> {
        self.occupy(id)?;
        match symlink(self.confined(), ConfinedFolders::beside(private).parent) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => Ok(self.path(layout::WORKSPACE)),
        }
    }

    /// Like [`Volume::enter`] for a task without a workspace, whose attempts begin with empty folders.
    pub(crate) fn enter_empty(&self, task: &str) -> io::Result<PathBuf> {
        self.occupy(task)?;
        self.folders().iter().try_for_each(|folder| empty_folder(folder))?;
        Ok(self.path(layout::WORKSPACE))
    }

    fn occupy(&self, id: &str) -> io::Result<()> {
        match self.occupant.get_or_init(|| id.to_owned()) {
            occupant if occupant == id => Ok(()),
            occupant => Err(io::Error::other(format!("this pod has the files of {occupant}"))),
        }
    }
}
