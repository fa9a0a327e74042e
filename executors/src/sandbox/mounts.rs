//! Lists the files that a sandbox sees, as options of bubblewrap.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Exit;
use super::tools::Tools;
use crate::container::HOME;
use crate::job::{ConfinedFolders, mount_point};
use crate::place::Place;
use crate::run::MOUNT;
use crate::services::Links;

/// `/etc` also holds keys and tokens, so only these parts of it are shown.
const SYSTEM: &str = "/usr /bin /sbin /lib /lib32 /lib64 /etc/alternatives /etc/ld.so.cache /etc/group \
                      /etc/hosts /etc/nsswitch.conf /etc/localtime /etc/os-release /etc/services /etc/protocols \
                      /etc/fonts /etc/ssl/certs /etc/ssl/cert.pem /etc/ssl/openssl.cnf /etc/ca-certificates \
                      /etc/pki/ca-trust /etc/pki/tls/certs /etc/maven/m2.conf /etc/maven/logging /etc/timezone \
                      /etc/mime.types /etc/debian_version";
/// If the worker is root, a writable `/proc` would let a step change the kernel's settings.
const VIRTUAL: &str = "--proc /proc --remount-ro /proc --dev /dev --remount-ro /dev";

pub(super) struct Mounts {
    /// The words of each option, and its path in the sandbox.
    entries: Vec<(Vec<OsString>, PathBuf)>,
    shared: Option<ConfinedFolders>,
    /// The paths of the machine that every step can read.
    pub(super) shown: Vec<PathBuf>,
}

impl Mounts {
    pub(super) fn of_system(readable: &[PathBuf]) -> Self {
        let mut mounts = Self { entries: Vec::new(), shared: None, shown: Vec::new() };
        for path in SYSTEM.split(' ').map(Path::new).chain(readable.iter().map(PathBuf::as_path)) {
            mounts.show(path);
        }
        mounts
    }

    pub(super) fn add_tools(&mut self, tools: &Tools) {
        // The folders that the operator has listed keep their files.
        let masked = tools.masked.iter().filter(|path| path.is_dir() || !self.shows(path));
        let masked = Vec::from_iter(masked.filter(|path| path.exists() && !path.is_symlink()));
        for path in &tools.shown {
            self.show(path);
        }
        for path in masked {
            if !self.shows(path) {
                continue;
            }
            if path.is_dir() {
                self.entries
                    .extend(["--tmpfs", "--remount-ro"].map(|option| (vec![option.into()], path.clone())));
            } else {
                self.add("--dev-bind", Path::new("/dev/null"), path);
            }
        }
    }

    /// Shows a program that is a single file, or a link to one.
    pub(super) fn add_program(&mut self, path: &Path) {
        for path in path.canonicalize().iter().map(PathBuf::as_path).chain([path]) {
            self.show(path);
        }
    }

    pub(super) fn add_attempt(&mut self, place: Place<'_>, exit: Option<&Exit>, links: &Links) {
        self.shared = ConfinedFolders::of(place.dir);
        let folder = place.folder.path();
        self.add("--bind", folder, folder);
        for pinned in place.pinned() {
            self.add("--bind", &pinned, &pinned);
        }
        self.add("--bind", &place.dir.root, Path::new(MOUNT));
        // A step without a sandbox may have written this path into files, as a virtual environment does.
        let root = &place.dir.root;
        if self.shared.is_some() && !is_covered(root) && !self.shows(root) {
            self.add("--symlink", Path::new(MOUNT), root);
        }
        self.add("--bind", &place.home(), Path::new(HOME));
        for toolchain in &place.setup.toolchains {
            self.add("--bind", &toolchain.folder, &toolchain.seen);
        }
        for (source, target) in links.mounts() {
            self.add("--bind", source, &target);
        }
        for (source, target) in exit.into_iter().flat_map(Exit::files) {
            self.add("--ro-bind", &source, target);
        }
    }

    /// `folder_bytes` is the size of each folder in memory.
    pub(super) fn into_options(self, folder_bytes: Option<u64>) -> io::Result<Vec<OsString>> {
        let mut options: Vec<OsString> = VIRTUAL.split(' ').map(Into::into).collect();
        for folder in ["/dev/shm", "/var/tmp"].into_iter().chain(self.shared.is_none().then_some("/tmp")) {
            options.extend(folder_bytes.iter().flat_map(|bytes| ["--size".into(), bytes.to_string().into()]));
            options.extend(["--tmpfs".into(), folder.into()]);
        }
        if let Some(shared) = &self.shared {
            options.extend(["--bind".into(), shared.tmp().into(), "/tmp".into()]);
        }
        for (words, target) in self.entries {
            options.extend(words);
            options.push(mount_point(self.shared.as_ref(), &target)?.into());
        }
        Ok(options)
    }

    pub(super) fn shows(&self, path: &Path) -> bool {
        !is_covered(path) && self.shown.iter().any(|shown| path.starts_with(shown))
    }

    fn show(&mut self, path: &Path) {
        let Some(real) = fs::canonicalize(path).ok().filter(|_| !self.shows(path) && !is_covered(path))
        else {
            return;
        };
        // A link is much quicker to make than a mount.
        let option = if self.shows(&real) { "--symlink" } else { "--ro-bind" };
        self.add(option, &real, path);
        self.shown.push(path.to_owned());
    }

    fn add(&mut self, option: &str, source: &Path, target: &Path) {
        self.entries.push((vec![option.into(), source.into()], target.into()));
    }
}

/// Whether the step's own folders take the place of a path of the machine.
fn is_covered(path: &Path) -> bool {
    path.starts_with(MOUNT) || path.starts_with(HOME)
}
