//! Lists the files that a sandbox sees, as options of bubblewrap.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Exit;
use crate::container::HOME;
use crate::job::{ConfinedFolders, mount_point};
use crate::place::Place;
use crate::run::MOUNT;
use crate::services::Links;

/// `/etc` also holds keys and tokens, so only these parts of it are shown.
const SYSTEM: &str = "/usr /bin /sbin /lib /lib32 /lib64 /etc/alternatives /etc/ld.so.cache /etc/passwd /etc/group \
                      /etc/hosts /etc/nsswitch.conf /etc/localtime /etc/os-release /etc/services /etc/protocols \
                      /etc/fonts /etc/ssl/certs /etc/ssl/cert.pem /etc/ssl/openssl.cnf /etc/ca-certificates \
                      /etc/pki/ca-trust /etc/pki/tls/certs";
/// If the worker is root, a writable `/proc` would let a step change the kernel's settings.
const VIRTUAL: &str = "--proc /proc --remount-ro /proc --dev /dev --tmpfs /var/tmp";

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
        self.add("--bind", &place.home(), Path::new(HOME));
        for (source, target) in links.mounts() {
            self.add("--bind", source, &target);
        }
        for (source, target) in exit.into_iter().flat_map(Exit::files) {
            self.add("--ro-bind", &source, target);
        }
    }

    pub(super) fn into_options(self) -> io::Result<Vec<OsString>> {
        let mut options: Vec<OsString> = VIRTUAL.split(' ').map(Into::into).collect();
        match &self.shared {
            Some(shared) => options.extend(["--bind".into(), shared.tmp().into(), "/tmp".into()]),
            None => options.extend(["--tmpfs".into(), "/tmp".into()]),
        }
        for (words, target) in self.entries {
            options.extend(words);
            options.push(mount_point(self.shared.as_ref(), &target)?.into());
        }
        Ok(options)
    }

    fn show(&mut self, path: &Path) {
        let is_shown = |path: &Path| self.shown.iter().any(|shown| path.starts_with(shown));
        let Some(real) = fs::canonicalize(path).ok().filter(|_| !is_shown(path)) else { return };
        // A link is much quicker to make than a mount.
        let option = if is_shown(&real) { "--symlink" } else { "--ro-bind" };
        self.add(option, &real, path);
        self.shown.push(path.to_owned());
    }

    fn add(&mut self, option: &str, source: &Path, target: &Path) {
        self.entries.push((vec![option.into(), source.into()], target.into()));
    }
}
