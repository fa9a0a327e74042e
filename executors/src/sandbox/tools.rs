//! Finds the worker's tool chains outside the system's folders. Their managers keep credentials beside the
//! programs, so only known parts of known layouts are shown.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::{env, fs};

#[derive(Clone, Debug, Default)]
pub(super) struct Tools {
    pub(super) shown: Vec<PathBuf>,
    /// The files and folders inside `shown` that appear empty.
    pub(super) masked: Vec<PathBuf>,
    /// The managers would otherwise look in the step's home.
    pub(super) variables: Vec<(OsString, OsString)>,
}

impl Tools {
    pub(super) fn of_worker() -> Self {
        let home = |variable, name| {
            env::var_os(variable)
                .map_or_else(|| env::home_dir().unwrap_or_default().join(name), PathBuf::from)
        };
        let mut tools = Self::default();
        for folder in search_path() {
            tools.add(&folder, &home("CARGO_HOME", ".cargo"), &home("RUSTUP_HOME", ".rustup"));
        }
        // Debian's Java has links from `/usr` to these folders. `management` may hold passwords.
        for java in entries(Path::new("/etc")).filter(|path| name(path).starts_with("java-")) {
            tools.masked.push(java.join("management"));
            tools.shown.push(java);
        }
        tools
    }

    /// Adds the tool chain to which a folder of `PATH` belongs.
    fn add(&mut self, folder: &Path, cargo_home: &Path, rustup_home: &Path) {
        let Some(root) = folder.parent() else { return };
        if name(folder) == "shims" && root.join("libexec/pyenv").is_file() {
            self.show(root, "bin libexec plugins pyenv.d shims version versions");
            // After an installation, this wrapper of pip would fail to write the shims.
            self.masked.push(root.join("pyenv.d/exec/pip-rehash"));
            // A link leads to an environment of another version, or out of the folder.
            let versions = entries(&root.join("versions")).filter(|version| !version.is_symlink());
            let prefixes = versions.flat_map(|version| entries(&version.join("envs")).chain([version]));
            self.masked
                .extend(prefixes.flat_map(|prefix| [prefix.join("pip.conf"), prefix.join(".condarc")]));
            self.variables.push(("PYENV_ROOT".into(), root.into()));
        } else if root.parent().is_some_and(|versions| versions.ends_with("versions/node")) {
            self.show(root, "bin include lib share");
        } else if folder.join("rustup").is_file() && rustup_home.is_absolute() && rustup_home.is_dir() {
            self.shown.extend((root == cargo_home).then(|| folder.to_owned()));
            self.show(rustup_home, "downloads settings.toml tmp toolchains update-hashes");
            self.variables.push(("RUSTUP_HOME".into(), rustup_home.into()));
        }
    }

    fn show(&mut self, root: &Path, parts: &str) {
        self.shown.extend(parts.split(' ').map(|part| root.join(part)));
    }
}

/// The folders of the worker's `PATH` with programs that a sandbox lacks.
#[derive(Clone, Debug, Default)]
pub(super) struct Hidden {
    folders: Vec<String>,
    /// A hidden program whose name also exists in a later folder that is shown.
    replaced: Option<String>,
}

impl Hidden {
    pub(super) fn among(path: &[PathBuf], is_shown: impl Fn(&Path) -> bool) -> Self {
        let mut hidden = Self::default();
        // A link in a visible folder may lead to a hidden one.
        let hidden_part = |program: &Path| {
            let real = program.is_symlink().then(|| program.canonicalize().ok()).flatten();
            [program.to_owned()].into_iter().chain(real).find(|file| !is_shown(file))
        };
        for (index, folder) in path.iter().enumerate() {
            for (program, file) in
                entries(folder).filter_map(|program| Some((program.clone(), hidden_part(&program)?)))
            {
                let has = |other: &PathBuf| other.join(name(&program)).exists();
                if !file.is_file() || path[..index].iter().any(has) {
                    continue;
                }
                let is_visible =
                    |other: &PathBuf| has(other) && hidden_part(&other.join(name(&program))).is_none();
                if path[index + 1..].iter().any(is_visible) {
                    hidden.replaced.get_or_insert_with(|| name(&program).to_owned());
                }
                hidden.folders.extend(file.parent().map(|parent| parent.display().to_string()));
            }
        }
        hidden.folders.sort();
        hidden.folders.dedup();
        hidden
    }

    /// A missing program matters only after a failure, but another version can also make a step pass.
    pub(super) fn notice(&self, has_failed: bool) -> Option<String> {
        let effect = match &self.replaced {
            Some(program) => format!(", so `{program}` is not the worker's"),
            None if has_failed && !self.folders.is_empty() => String::new(),
            None => return None,
        };
        let folders = self.folders.join(", ");
        Some(format!(
            "The sandbox hides the programs in {folders}{effect}. `orc worker --sandbox-read DIR` shows a folder"
        ))
    }
}

/// The worker's own `PATH`, which no step can change.
pub(super) fn search_path() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).filter(|folder| folder.is_absolute()).collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(OsStr::to_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tool_chains_are_shown_without_their_credentials() {
        let home = tempfile::tempdir().unwrap();
        let at = |path: &str| home.path().join(path);
        let files = [
            (".cargo/bin/rustup", true),
            (".cargo/credentials.toml", false),
            (".cargo/config.toml", false),
            (".rustup/toolchains/a/bin/rustc", true),
            (".nvm/versions/node/v1/bin/node", true),
            (".nvm/versions/node/v1/etc/npmrc", false),
            (".pyenv/libexec/pyenv", true),
            (".pyenv/versions/3/bin/python", true),
            (".pyenv/versions/3/pip.conf", false),
            ("bin/rustup", false),
        ];
        for (file, _) in files {
            fs::create_dir_all(at(file).parent().unwrap()).unwrap();
            fs::write(at(file), "").unwrap();
        }
        let mut tools = Tools::default();
        for folder in [".cargo/bin", ".nvm/versions/node/v1/bin", ".pyenv/shims", "bin"] {
            tools.add(&at(folder), &at(".cargo"), &at(".rustup"));
        }
        for (file, expected) in files {
            let is_in = |list: &[PathBuf]| list.iter().any(|path| at(file).starts_with(path));
            assert_eq!(is_in(&tools.shown) && !is_in(&tools.masked), expected, "{file}");
        }
    }
}
