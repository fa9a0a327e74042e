//! Passes the variables in `$ORC_ENV` and the folders in `$ORC_PATH` to later steps. They are stored with the
//! workspace, because they mostly name its files and may contain secrets. The same file holds the workspace's masks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use serde::{Deserialize, Serialize};

use crate::output::{for_each_pair, invalid, read_plain};
use crate::run::MOUNT;
use crate::setup::StepSetup;
use crate::workdir::AttemptDir;

/// The limit for all exports of a workspace, which keeps each below the limit of a variable.
const BYTES_MAX: usize = 120 * 1024;
const FOLDERS_MAX: usize = 200;
/// The `PATH` of an image that sets none.
pub(crate) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The file in the private folder of a workspace.
pub(crate) const FILE: &str = "exports.json";
/// Each variable names a file of the same name in the attempt's folder.
pub(crate) const FILES: [&str; 2] = ["ORC_ENV", "ORC_PATH"];

/// Parallel steps change [`FILE`] one after another.
static TURN: Mutex<()> = Mutex::new(());

/// The exports of a workspace, as one step sees them.
pub(crate) struct Exports {
    file: PathBuf,
    root: PathBuf,
    workdir: PathBuf,
    /// A sandbox counts as a container too.
    is_in_container: bool,
    is_in_sandbox: bool,
    /// With `BASH_ENV` or `PATH`, a container could run code on the machine. A repository's file and its
    /// scripts have the same authors, so that gives them nothing.
    trusts_containers: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    env: BTreeMap<String, Export>,
    /// The newest folder is the first.
    path: Vec<Export>,
    /// See [`crate::masks`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    masks: Vec<String>,
}

impl Stored {
    fn read(file: &Path) -> io::Result<Self> {
        match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => Ok(serde_json::from_slice(&bytes?)?),
        }
    }

    fn write(&self, file: &Path) -> io::Result<()> {
        let draft = file.with_extension("new");
        fs::write(&draft, serde_json::to_vec(self)?)?;
        fs::rename(&draft, file)
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Export {
    value: String,
    is_from_container: bool,
    /// A sandbox may run an agent's code, so no step outside a sandbox gets its exports.
    #[serde(default)]
    is_from_sandbox: bool,
}

impl Exports {
    /// Returns `None` if the step has no workspace.
    pub(crate) fn of(ctx: &TaskCtx, dir: &AttemptDir, setup: &StepSetup) -> Option<Self> {
        Some(Self {
            file: dir.workspace.as_ref()?.private.join(FILE),
            root: dir.root.clone(),
            workdir: dir.path.strip_prefix(&dir.root).unwrap_or(&dir.path).to_owned(),
            is_in_container: setup.is_isolated(),
            is_in_sandbox: setup.sandbox.is_some(),
            trusts_containers: ctx.setup().is_some_and(|setup| setup.step.contains_key("checkout")),
        })
    }

    /// Adds the exported variables to a step's own. Returns the text to put in front of `PATH`.
    pub(crate) fn apply(
        &self,
        ctx: &TaskCtx,
        env: &mut BTreeMap<String, String>,
    ) -> Result<String, TaskError> {
        let stored = self.load().map_err(unusable)?;
        let warn = |text: String| ctx.log_to(&LogStream::System, format!("Warning: {text}"));
        let seen = |name: &str, export: &Export| {
            if export.is_from_sandbox && !self.is_in_sandbox {
                warn(format!("a sandbox exported {name}, so only sandboxes get it. Use $ORC_OUTPUT"));
                return None;
            }
            let is_allowed = !export.is_from_container || self.is_in_container || self.trusts_containers;
            if !is_allowed {
                warn(format!("a container exported {name}, so only containers get it. Use $ORC_OUTPUT"));
            }
            is_allowed.then(|| self.translate(export))
        };
        for (name, export) in &stored.env {
            if let Some(value) = seen(name, export)
                && *env.entry(name.clone()).or_insert_with(|| value.clone()) != value
            {
                warn(format!("`env` sets {name}, so its value from $ORC_ENV is not used"));
            }
        }
        Ok(stored.path.iter().filter_map(|folder| Some(seen("a folder for PATH", folder)? + ":")).collect())
    }

    /// Names the two files of a script. Only a script that writes to them creates them.
    pub(crate) fn offer(attempt: &Path, env: &mut BTreeMap<String, String>) {
        for name in FILES {
            env.entry(name.to_owned()).or_insert_with(|| attempt.join(name).display().to_string());
        }
    }

    /// Stores what a script has written. After a mistake, nothing of it is stored.
    pub(crate) fn collect(&self, attempt: &Path) -> Result<(), TaskError> {
        let [env, path] = FILES.map(|name| match read_plain(&attempt.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(invalid(&format!("${name}"), &format!("cannot be read: {error}"))),
            Ok(text) if text.contains('\0') => Err(invalid(&format!("${name}"), "has a zero byte")),
            Ok(text) => Ok(text),
        });
        let (env, path) = (env?, path?);
        if env.is_empty() && path.is_empty() {
            return Ok(());
        }
        let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut stored = self.load().map_err(unusable)?;
        let export = |value| Export {
            value,
            is_from_container: self.is_in_container,
            is_from_sandbox: self.is_in_sandbox,
        };
        for_each_pair("$ORC_ENV", &env, |name, value| drop(stored.env.insert(name, export(value))))?;
        if let Some(name) = stored.env.keys().find(|name| !is_name(name)) {
            let rule =
                "write NAME=value, with a name of letters, digits and `_` that does not begin with ORC_";
            return Err(invalid("$ORC_ENV", &format!("cannot set `{name}`: {rule}")));
        }
        let workdir = self.root_for(self.is_in_container).join(&self.workdir);
        for line in path.lines().filter(|line| !line.trim().is_empty()) {
            let folder = export(workdir.join(line).display().to_string());
            stored.path.retain(|known| *known != folder);
            stored.path.insert(0, folder);
            if stored.path.len() > FOLDERS_MAX {
                return Err(invalid("$ORC_PATH", &format!("may have {FOLDERS_MAX} folders in a workspace")));
            }
        }
        self.save(&stored)
    }

    /// A container sees the workspace at another path than the machine does.
    fn translate(&self, export: &Export) -> String {
        let [from, to] = [export.is_from_container, self.is_in_container]
            .map(|inside| self.root_for(inside).to_string_lossy());
        let moved = |part: &str| match part.strip_prefix(&*from) {
            Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("{to}{rest}"),
            _ => part.to_owned(),
        };
        export.value.split(':').map(moved).collect::<Vec<_>>().join(":")
    }

    fn root_for(&self, container: bool) -> &Path {
        if container { Path::new(MOUNT) } else { &self.root }
    }

    fn load(&self) -> io::Result<Stored> {
        Stored::read(&self.file)
    }

    fn save(&self, stored: &Stored) -> Result<(), TaskError> {
        if serde_json::to_vec(&(&stored.env, &stored.path)).expect("texts serialize").len() > BYTES_MAX {
            let limit =
                format!("may have {} KiB in a workspace: put large values into files", BYTES_MAX / 1024);
            return Err(invalid("$ORC_ENV", &limit));
        }
        stored.write(&self.file).map_err(unusable)
    }
}

/// The masks in [`FILE`]. If that file is unreadable, [`Exports::apply`] fails the step.
pub(crate) fn masks(file: &Path) -> Vec<String> {
    Stored::read(file).unwrap_or_default().masks
}

pub(crate) fn add_masks(file: &Path, values: &[String]) -> io::Result<()> {
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut stored = Stored::read(file)?;
    let count = stored.masks.len();
    for value in values {
        if !stored.masks.contains(value) {
            stored.masks.push(value.clone());
        }
    }
    if stored.masks.len() == count { Ok(()) } else { stored.write(file) }
}

/// Adapts the content of [`FILE`] to a workspace that has another path.
pub(crate) fn moved(content: &[u8], from: &Path, to: &Path) -> io::Result<Vec<u8>> {
    let mut stored: Stored = serde_json::from_slice(content)?;
    for export in stored.env.values_mut().chain(&mut stored.path) {
        export.value = export.value.replace(&*from.to_string_lossy(), &to.to_string_lossy());
    }
    Ok(serde_json::to_vec(&stored)?)
}

/// Puts `front` before the step's own `PATH`, or else before the inherited one.
pub(crate) fn extend_path(env: &mut BTreeMap<String, String>, front: &str, inherited: Option<&str>) {
    if !front.is_empty() {
        let inherited = inherited.unwrap_or(DEFAULT_PATH);
        env.entry("PATH".to_owned()).or_insert_with(|| inherited.to_owned()).insert_str(0, front);
    }
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_')
        && !name.starts_with("ORC_")
}

fn unusable(error: io::Error) -> TaskError {
    TaskError::new("NO_FOLDER", format!("the workspace cannot keep the values of $ORC_ENV: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(folder: &Path, is_in_container: bool, trusts_containers: bool) -> Exports {
        Exports {
            file: folder.join("file"),
            root: "/w".into(),
            workdir: "app".into(),
            is_in_container,
            is_in_sandbox: false,
            trusts_containers,
        }
    }

    #[test]
    fn the_exports_of_a_container_reach_the_machine_only_in_a_repository() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("ORC_ENV"), "A=/workspace:/workspaces").unwrap();
        fs::write(folder.path().join("ORC_PATH"), "bin\n/opt\nbin\n").unwrap();
        step(folder.path(), true, false).collect(folder.path()).unwrap();
        for (is_in_container, trusts, value, front) in [
            (true, false, Some("/workspace:/workspaces"), "/workspace/app/bin:/opt:"),
            (false, true, Some("/w:/workspaces"), "/w/app/bin:/opt:"),
            (false, false, None, ""),
        ] {
            let (step, mut env) = (step(folder.path(), is_in_container, trusts), BTreeMap::new());
            assert_eq!(step.apply(&crate::tests::context().0, &mut env).unwrap(), front);
            assert_eq!(env.get("A").map(String::as_str), value);
        }
    }

    #[test]
    fn a_mistake_fails_the_step_and_exports_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let (step, large) = (step(folder.path(), false, false), format!("A={}", "x".repeat(BYTES_MAX)));
        for line in ["export A=1", "=1", "1A=1", "ORC_TOKEN=1", "A", "A=\0", &large] {
            fs::write(folder.path().join("ORC_ENV"), format!("GOOD=1\n{line}")).unwrap();
            assert_eq!(step.collect(folder.path()).unwrap_err().code, "INVALID_OUTPUT");
            assert!(step.load().unwrap().env.is_empty());
        }
    }
}
