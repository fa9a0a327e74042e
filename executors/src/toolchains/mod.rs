//! Gives a step the toolchains that its `tools` name. Each job has its own copies. See decision 097.

mod changes;
mod micromamba;
mod mirrors;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use orc_client::{TaskCtx, TaskError};
use orc_internal::toolchains::{Tool, VERSION_RULE, version};
use serde_json::Value;

pub(crate) use self::changes::{changed_copies, check_unchanged};
use self::micromamba::Installer;
pub(crate) use self::micromamba::PROGRAM as MICROMAMBA;
use crate::files::open_inside;
use crate::process::Folder;
use crate::sandbox::on_path;
use crate::setup::StepSetup;
use crate::workdir::AttemptDir;
use crate::workspaces::packages::PackageCache;
use crate::{Workdir, Workspaces};

const TOOL_UNAVAILABLE: &str = "TOOL_UNAVAILABLE";
/// The folder in which a sandbox sees its toolchains.
const MOUNT: &str = "/run/orc/tools";
/// The folder with the copies of a job.
pub(crate) const COPIES: &str = "tools";
/// The private folder of a workspace that holds the [`COPIES`] of its sandboxes.
pub(crate) const SANDBOXED: &str = "sandboxed";
/// The extension of the file that marks a copy as installed.
const MARK: &str = "complete";

/// The copy of one version of a tool.
#[derive(Clone, Debug)]
pub(crate) struct Toolchain {
    tool: Tool,
    version: String,
    /// The version that was installed. It is empty until the job's first installation.
    exact: String,
    pub(crate) folder: PathBuf,
    /// The path at which the step sees `folder`.
    pub(crate) seen: PathBuf,
}

/// Installs the toolchains that the step's job lacks, and lists all of the step in [`StepSetup::toolchains`].
/// Keep the result while the step runs: it holds the copies of a step without a workspace.
pub(crate) async fn install(
    ctx: &TaskCtx,
    workdir: &Workdir,
    setup: &mut StepSetup,
    dir: &AttemptDir,
) -> Result<Option<Folder>, TaskError> {
    if setup.tools.is_empty() {
        return Ok(None);
    }
    let wanted = wanted(&setup.tools)?;
    let Some((program, workspaces)) = MICROMAMBA.as_deref().zip(workdir.workspaces.as_ref()) else {
        let message = "the step has `tools`, but this worker lacks micromamba 2.9 or a folder for workspaces";
        return Err(TaskError::permanent(TOOL_UNAVAILABLE, message));
    };
    let is_confined = setup.is_isolated();
    let (parent, temporary) = match folder_of_job(dir, is_confined) {
        Some(parent) => (parent, None),
        // A sandbox could plant a link at the source of a mount that is in the attempt's own folder.
        None => Folder::new().map(|folder| (folder.path().to_owned(), Some(folder)))?,
    };
    let cache = PackageCache::in_base(workspaces.base());
    let installer = Installer { ctx, program, cache, credentials: mirrors::credentials() };
    for (tool, version) in wanted {
        let toolchain = Toolchain::new(tool, version, &parent.join(COPIES), is_confined);
        let exact = installer.ensure(&toolchain).await?;
        setup.toolchains.push(Toolchain { exact, ..toolchain });
    }
    Ok(temporary)
}

/// The name and the exact version of each installed copy in a folder, such as `python-3.12` and `3.12.4`.
pub(crate) fn installed(copies: &Path) -> std::io::Result<Vec<(String, String)>> {
    let names = std::fs::read_dir(copies)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    let mut names =
        Vec::from_iter(names.filter_map(|name| Some(name.strip_suffix(MARK)?.strip_suffix('.')?.to_owned())));
    names.sort_unstable();
    let exact_of = |name: &str| std::fs::read_to_string(copies.join(name).with_added_extension(MARK));
    names.into_iter().map(|name| exact_of(&name).map(|exact| (name, exact))).collect()
}

/// Installs a copy of a restored job in the version that the job had, because its files may depend on it.
pub(crate) async fn reinstall(
    ctx: &TaskCtx,
    workspaces: &Workspaces,
    copies: &Path,
    name: &str,
    exact: &str,
    is_confined: bool,
) -> Result<(), TaskError> {
    let named = name.split_once('-').and_then(|(tool, text)| Tool::of_name(tool).zip(version(text)));
    let named = named.filter(|_| exact.is_empty() || version(exact).is_some());
    let Some(((tool, version), program)) = named.zip(MICROMAMBA.as_deref()) else {
        let message = format!("this worker cannot install {name:.40} in version {exact:.40}");
        return Err(TaskError::permanent(TOOL_UNAVAILABLE, message));
    };
    let installer = Installer {
        ctx,
        program,
        cache: PackageCache::in_base(workspaces.base()),
        credentials: mirrors::credentials(),
    };
    let toolchain = Toolchain::new(tool, version.to_owned(), copies, is_confined);
    installer.ensure(&Toolchain { exact: exact.to_owned(), ..toolchain }).await.map(drop)
}

/// A sandbox may change its copies, so a step on the machine must never run those. They are also apart from the
/// folders that containers share, because a link in place of a copy would choose what a sandbox mounts.
fn folder_of_job(dir: &AttemptDir, is_confined: bool) -> Option<PathBuf> {
    if is_confined { Some(dir.workspace.as_ref()?.private.join(SANDBOXED)) } else { dir.parent_of_work() }
}

/// An expression may have produced any value, also from the text of a pull request.
fn wanted(tools: &BTreeMap<String, Value>) -> Result<Vec<(Tool, String)>, TaskError> {
    let refused = |message: String| TaskError::permanent(TOOL_UNAVAILABLE, message);
    if let Some(name) = tools.keys().find(|name| Tool::of_name(name).is_none()) {
        return Err(refused(format!("this worker does not know the tool {name:.40}: upgrade it")));
    }
    let mut wanted = Vec::new();
    for tool in Tool::ALL {
        let name = tool.name();
        let Some(value) = tools.get(name) else { continue };
        let text = crate::text(value.clone());
        if value.is_f64() && may_have_lost_a_zero(tool, &text) {
            return Err(refused(format!(
                "the version of {name} is the number {text}, which may have been {text}0: put it in quotes \
                 where it is defined"
            )));
        }
        let Some(version) = version(&text) else {
            let given = value.to_string();
            return Err(refused(format!("{given:.40} is not a version of {name}: {VERSION_RULE}")));
        };
        wanted.push((tool, version.to_owned()));
    }
    Ok(wanted)
}

/// Whether the number may stand for another release. There is a Python 3.10 and a Rust 1.90, but no Python 3.90.
fn may_have_lost_a_zero(tool: Tool, number: &str) -> bool {
    let Some((_, minor)) = number.split_once('.') else { return false };
    match tool {
        Tool::Python => matches!(minor, "1" | "2" | "3"),
        Tool::Ruby => false,
        Tool::Node | Tool::Go | Tool::Java | Tool::Rust => minor.len() == 1 && minor != "0",
    }
}

/// Adds the variables that a step has not set. They replace the packages' activation scripts.
pub(crate) fn add_variables(toolchains: &[Toolchain], env: &mut BTreeMap<String, String>) {
    for (name, value) in toolchains.iter().flat_map(Toolchain::variables) {
        env.entry(name.to_owned()).or_insert(value);
    }
}

/// The text to put in front of `PATH`.
pub(crate) fn path_front(toolchains: &[Toolchain]) -> String {
    let mut front = String::new();
    for toolchain in toolchains {
        let folders: &[&str] = match toolchain.tool {
            Tool::Python => &["user/bin", "bin"],
            Tool::Ruby => &["bin", "share/rubygems/bin"],
            Tool::Node | Tool::Go | Tool::Java | Tool::Rust => &["bin"],
        };
        front.extend(folders.iter().map(|folder| toolchain.inside(folder) + ":"));
    }
    front
}

impl Toolchain {
    fn new(tool: Tool, version: String, parent: &Path, is_confined: bool) -> Self {
        let name = format!("{}-{version}", tool.name());
        let seen = if is_confined { Path::new(MOUNT) } else { parent };
        Self { tool, version, exact: String::new(), folder: parent.join(&name), seen: seen.join(&name) }
    }

    /// The tool and its version as the step has written them, such as `python 3.12`.
    fn title(&self) -> String {
        format!("{} {}", self.tool.name(), self.version)
    }

    /// The version to install.
    fn release(&self) -> &str {
        if self.exact.is_empty() { &self.version } else { &self.exact }
    }

    /// What cached files may depend on. `python: 3` stands for another Python each year.
    pub(crate) fn identity(&self) -> String {
        format!("{} {}", self.title(), self.exact)
    }

    /// Most of these keep global installations inside the copy, and out of a home that jobs may share.
    fn variables(&self) -> Vec<(&'static str, String)> {
        let root = self.seen.display().to_string();
        match self.tool {
            Tool::Python => vec![("PYTHONUSERBASE", self.inside("user"))],
            Tool::Node => vec![("NPM_CONFIG_PREFIX", root)],
            Tool::Go => {
                let mut variables = vec![("GOBIN", self.inside("bin")), ("GOTOOLCHAIN", "local".to_owned())];
                // By default, this Go calls a C compiler that is not part of its package.
                match on_path("cc") {
                    Some(_) => variables.extend([("CC", "cc".to_owned()), ("CXX", "c++".to_owned())]),
                    None => variables.push(("CGO_ENABLED", "0".to_owned())),
                }
                variables
            }
            // Following a link here would tell a sandbox which folders the machine has.
            Tool::Java if open_inside(&self.folder, Path::new("lib/jvm"), false).is_ok() => {
                vec![("JAVA_HOME", self.inside("lib/jvm"))]
            }
            Tool::Java => vec![("JAVA_HOME", root)],
            Tool::Ruby => vec![("GEM_HOME", self.inside("share/rubygems"))],
            Tool::Rust => vec![("CARGO_INSTALL_ROOT", root)],
        }
    }

    fn inside(&self, path: &str) -> String {
        self.seen.join(path).display().to_string()
    }
}
