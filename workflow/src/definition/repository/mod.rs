//! Workflow files that come from a commit. The field `checkout` marks such a file, so its stored source compiles
//! to the same definition wherever it is read again. See decision 071.

mod changes;
mod git;
mod host_workflow;
mod reviews;

use std::{collections::BTreeMap, path::Path, time::Duration};

use orc_domain::WorkspaceUse;
use serde_json::{Value as JsonValue, json};

use super::{
    Checked, Compiled, Compiler, DEPTH_MAX, DefinitionErrors,
    bundle::{self, Bundler},
    error::{Report, code},
    inherit::Defaults,
    read::Reader,
    template,
    tree::{Node, Value},
    workspace,
};
pub use changes::ChangeTrigger;
pub(super) use changes::read as read_triggers;
pub use git::Git;
pub use host_workflow::{HOST_FOLDERS, HeadSource, HostFile, HostTriggers, is_host_workflow_path};

/// The folder of a repository that holds its workflows.
pub const FOLDER: &str = ".orc";
/// The default time limit of a step, and the least default of a run.
pub(super) const TIMEOUT: Duration = Duration::from_hours(1);
/// Explains how a file on disk becomes the file of a repository.
pub const MARKERS: &str =
    "to run a file for a commit, add `triggers.push`, `triggers.pullRequest` or `checkout: true`";

/// The files of a commit by their path from the repository's root. `None` stands for a file that does not exist.
pub type Files = BTreeMap<String, Option<Vec<u8>>>;

/// Whether a path names a YAML file directly in [`FOLDER`].
pub fn is_workflow_path(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(folder, name)| {
        folder == FOLDER && [".yaml", ".yml"].iter().any(|ending| name.ends_with(ending))
    })
}

/// Whether the file's `checkout` sets this option, such as `merge`.
pub fn checkout_has(definition: &orc_domain::Definition, option: &str) -> bool {
    let source: serde_json::Value = crate::json::parse_stored(definition.source.as_str()).unwrap_or_default();
    source["checkout"][option].as_bool() == Some(true)
}

/// Like [`is_workflow_path`] for a file on disk.
pub fn is_in_folder(path: &Path) -> bool {
    let Ok(path) = std::path::absolute(path) else { return false };
    path.parent().is_some_and(|folder| folder.ends_with(FOLDER))
        && path.extension().is_some_and(|ending| ending == "yaml" || ending == "yml")
}

/// Whether a file on disk declares that it runs for a commit. See [`MARKERS`].
pub fn is_marked(bytes: &[u8]) -> bool {
    let report = &mut Report::default();
    let root = super::decode(bytes, report).and_then(|text| super::parse(&text, DEPTH_MAX, report));
    root.is_some_and(|mut root| {
        normalize(&mut root);
        root.get("checkout").is_some()
    })
}

/// Removes the files that exist only for `uses`. On its own, such a file would run without its caller's conditions.
pub fn without_pieces(paths: &[String], files: &Files) -> Vec<String> {
    let fields_of = |path: &String| {
        let report = &mut Report::default();
        let text = super::decode(files.get(path)?.as_deref()?, report)?;
        let root = super::parse(&text, DEPTH_MAX, report)?;
        Some(["triggers", "steps", "templates"].map(|field| root.get(field).is_some()))
    };
    let fields: Vec<_> = paths.iter().map(fields_of).collect();
    let used: BTreeMap<_, _> = paths.iter().map(|path| (path, used_paths(path, files))).collect();
    // A file with a syntax error may use any other. Files that use each other stay, and report their cycle.
    let may_be_used = |path: &String| {
        fields.contains(&None)
            || paths.iter().any(|user| used[user].contains(path) && !used[path].contains(user))
    };
    let starts = |(path, fields): &(&String, &Option<[bool; 3]>)| {
        fields.is_none_or(|[triggers, steps, templates]| {
            triggers || ((steps || !templates) && !may_be_used(path))
        })
    };
    paths.iter().zip(&fields).filter(starts).map(|(path, _)| path.clone()).collect()
}

/// The paths that must be added to `files` before `path` can be compiled. An added file may use further files.
pub fn missing_files(path: &str, files: &Files) -> Vec<String> {
    sources(path, files).into_iter().filter(|path| !files.contains_key(path)).collect()
}

/// The paths of a workflow file and of the files that it uses.
pub fn sources(path: &str, files: &Files) -> Vec<String> {
    used_paths(path, files).into_iter().chain([path.to_owned()]).collect()
}

fn used_paths(path: &str, files: &Files) -> Vec<String> {
    let Some(Some(bytes)) = files.get(path) else { return Vec::new() };
    let mut bundler = Bundler::of_commit(path, files);
    super::bundled(&mut bundler, bytes, &mut Report::default());
    bundler.paths().map(|path| path.display().to_string()).filter(|path| bundle::is_inside(path)).collect()
}

impl Compiler<'_> {
    /// Compiles the file at `path` of a commit, together with the files that it uses. This reads no disk.
    pub fn repository_file(&self, path: &str, files: &Files) -> Result<Compiled, DefinitionErrors> {
        let bytes = files.get(path).and_then(Option::as_deref).unwrap_or_default();
        self.bundle(Bundler::of_commit(path, files), bytes, mark).result
    }

    /// Compiles a definition's source again, with `sandbox: true` at its top unless it has a `sandbox` there.
    pub fn sandboxed(&self, source: &str) -> Result<Compiled, DefinitionErrors> {
        let mut reader = self.reader();
        let Some(mut root) = super::parse(source, DEPTH_MAX, &mut reader.report) else {
            return Err(DefinitionErrors::of(reader.report));
        };
        bundle::field(&mut root, "sandbox", Value::Bool(true));
        super::normalize::normalize(&mut root);
        super::document::compile(&mut reader, &root)
    }

    /// Like [`Compiler::file`], but reads a file in [`FOLDER`] as its commit would.
    pub fn file_of_clone(&self, path: &Path, bytes: &[u8]) -> Result<Compiled, DefinitionErrors> {
        self.check_file_of_clone(path, bytes).result
    }

    /// Like [`Compiler::file_of_clone`], but also returns the warnings of an invalid file.
    pub fn check_file_of_clone(&self, path: &Path, bytes: &[u8]) -> Checked {
        let bundler = Bundler::new(path);
        if is_in_folder(path) {
            self.bundle(bundler, bytes, mark)
        } else {
            self.bundle(bundler, bytes, |_| {})
        }
    }
}

impl Compiled {
    /// Refuses to store the file of a repository under its name. Its runs would have no commit.
    pub fn refuse_repository_file(&self) -> Result<(), DefinitionErrors> {
        let mut report = Report::default();
        if self.is_of_repository {
            let message =
                "a workflow with `checkout`, `push` or `pullRequest` needs a commit, so it cannot be stored";
            report.at_position(None, code::CONFLICT, message);
            report.hint("commit the file to `.orc/`, and connect the repository with `orc repo add URL`");
        }
        report.finish()
    }
}

fn mark(root: &mut Node) {
    bundle::field(root, "checkout", Value::Bool(true));
}

/// Marks a file that has the triggers of a repository, and declares the secrets that a marked file uses.
pub(super) fn normalize(root: &mut Node) {
    let kinds = ["push", "pullRequest", "issue", "failure"];
    if root.get("triggers").is_some_and(|all| kinds.iter().any(|kind| all.get(kind).is_some())) {
        mark(root);
    }
    if root.get("triggers").is_some_and(|all| reviews::KINDS.iter().any(|kind| all.get(kind).is_some())) {
        mark(root);
        bundle::field(root, "sandbox", Value::Bool(true));
    }
    if root.get("checkout").is_none() {
        return;
    }
    let mut used = BTreeMap::new();
    root.texts(&mut |node, text| {
        for name in template::expressions(text).flatten().filter_map(|text| text.strip_prefix("secrets.")) {
            used.entry(name).or_insert_with(|| Node { value: Value::Text(name.to_owned()), ..node.place() });
        }
    });
    let used: Vec<Node> = used.into_values().collect();
    if !used.is_empty() {
        bundle::add_secrets(root, &Node::new(Value::List(used), None));
    }
}

/// Applies the defaults of a repository's file. The file's own settings are read afterwards.
pub(super) fn set_defaults(reader: &mut Reader<'_>, checkout: &Node, defaults: &mut Defaults<'_>) {
    reader.prefers_bash = true;
    defaults.timeout = TIMEOUT;
    defaults.retry.limit = 1;
    defaults.merges_streams = true;
    defaults.workspace = Some(WorkspaceUse { owner: 0, name: workspace::DEFAULT.into(), keep: None });
    defaults.checkout = read_checkout(reader, checkout);
    let variable = |field: &str| {
        (format!("ORC_GIT_{}", field.to_uppercase()), format!("${{{{ trigger.git.{field} }}}}"))
    };
    defaults.env.push(Git::FIELDS.map(variable).into());
}

fn read_checkout(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    match node.value {
        Value::Bool(false) => return None,
        Value::Bool(true) => {}
        Value::Map(_) => {
            reader.fields(node, "`checkout`", &["depth", "submodules", "lfs", "merge"], &[]);
        }
        Value::Null | Value::Number(_) | Value::Text(_) | Value::List(_) => {
            reader.wrong_type(node, "`checkout`", "true, false or `{ depth, submodules, lfs, merge }`");
        }
    }
    let mut checkout = json!({
        "depth": reader.integer(node, "depth", 0..=1_000_000).unwrap_or(1),
        "submodules": reader.boolean(node, "submodules").unwrap_or(false),
        "lfs": reader.boolean(node, "lfs").unwrap_or(false),
        "clone": "${{ trigger.clone }}",
    });
    if reader.boolean(node, "merge") == Some(true) {
        checkout["merge"] = true.into();
    }
    Some(checkout)
}
