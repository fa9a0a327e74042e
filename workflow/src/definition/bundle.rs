//! Copies the files that `uses` names into the document's `templates`, which makes the document
//! self-contained. Each copy is named by its path from the main file's folder, such as `./ci/lint.yaml`.
//!
//! The JSON pointers of a copy begin with the name of its file, so errors can be traced back to that file.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::{
    DEPTH_MAX, DOCUMENT_MAX, DefinitionError,
    action_hints::is_github_action,
    error::{Report, code},
    normalize::each_step,
    read::is_extension,
    repository::Files,
    suggest::did_you_mean,
    tree::{Entry, Node, Value},
    uses::TEMPLATES_MAX,
};

/// The fields of a workflow file that describe its own runs. They are ignored when another file uses it.
const IGNORED: [&str; 13] = [
    "name",
    "strict",
    "id",
    "title",
    "version",
    "$schema",
    "triggers",
    "checkout",
    "labels",
    "priority",
    "retention",
    "secrets",
    "templates",
];
/// The fields of a workflow file that a template cannot honour.
const REFUSED: [&str; 7] =
    ["timeout", "concurrency", "onFailure", "onCancel", "vars", "permissions", "cache"];

/// Whether a value of `uses` names a file.
pub(super) fn is_path(target: &str) -> bool {
    let file = target.split('#').next().unwrap_or(target);
    file.contains('/') || [".yaml", ".yml", ".json"].iter().any(|ending| file.ends_with(ending))
}

#[derive(Default)]
pub(super) struct Bundler<'f> {
    /// The files of a commit, which replace the disk.
    commit: Option<&'f Files>,
    /// The folder of the main file.
    folder: PathBuf,
    /// The parsed files by their path from `folder`. `None` stands for a file with an error.
    files: BTreeMap<String, Option<Node>>,
    /// The names of the main file's templates, and of all requested copies.
    names: BTreeSet<String>,
    /// The copies that are still to be made, each with the first `uses` that names it.
    queue: VecDeque<(String, Node)>,
}

impl<'f> Bundler<'f> {
    pub(super) fn new(main: &Path) -> Self {
        Bundler { folder: main.parent().map(Path::to_owned).unwrap_or_default(), ..Bundler::default() }
    }

    pub(super) fn of_commit(main: &str, files: &'f Files) -> Self {
        Bundler { commit: Some(files), ..Bundler::new(Path::new(main)) }
    }

    /// Adds all used files to `root`. Returns false if a file is missing or cannot be parsed.
    pub(super) fn bundle(&mut self, report: &mut Report, root: &mut Node) -> bool {
        let own = template_names(root);
        self.names.clone_from(&own);
        self.redirect(root, None, &own);
        for template in root.get_mut("templates").map(Node::entries_mut).unwrap_or_default() {
            self.redirect(&mut template.value, None, &own);
        }
        let mut is_complete = true;
        while let Some((name, target)) = self.queue.pop_front() {
            if self.names.len() > TEMPLATES_MAX {
                report.at(
                    &target,
                    code::LIMIT,
                    format!("more than {TEMPLATES_MAX} templates and files are used"),
                );
                return false;
            }
            let Some(value) = self.copy(report, &name, &target) else {
                // The compiler reports an action together with the other errors of the file.
                is_complete &= is_github_action(&name);
                continue;
            };
            if let Some(Value::Map(templates)) = field(root, "templates", Value::Map(Vec::new())) {
                templates.push(Entry { key: name, key_at: value.at, value });
            }
        }
        for secrets in self.files.values().filter_map(|file| file.as_ref()?.get("secrets")) {
            add_secrets(root, secrets);
        }
        let is_on = |strict: &&Node| strict.value != Value::Bool(false);
        if root.get("strict").is_none() {
            for strict in self.files.values().filter_map(|file| file.as_ref()?.get("strict")).filter(is_on) {
                report.warn_once(strict, "only the main file decides about `strict`: set it there too");
            }
        }
        is_complete
    }

    /// Replaces each `uses` of a piece with the name of its copy. `file` is `None` for the main file, and `own`
    /// has the templates of that file.
    fn redirect(&mut self, piece: &mut Node, file: Option<&str>, own: &BTreeSet<String>) {
        each_step(piece, &mut |step, _| {
            let Some(target) = step.get_mut("uses") else { return };
            let name = match (target.text(), file) {
                (Some(name), None) if own.contains(name) => return,
                (Some(name), Some(file)) if own.contains(name) => format!("{file}#{name}"),
                (Some(path), _) if is_path(path) => resolve(file.unwrap_or_default(), path),
                // The main file's template must not replace the stored workflow that another file means.
                (Some(name), Some(_)) if self.names.contains(name) => return call_stored(step),
                _ => return,
            };
            if self.names.insert(name.clone()) {
                self.queue.push_back((name.clone(), target.place()));
            }
            target.value = Value::Text(name);
        });
    }

    fn copy(&mut self, report: &mut Report, name: &str, target: &Node) -> Option<Node> {
        let (file, part) = name.split_once('#').map_or((name, None), |(file, part)| (file, Some(part)));
        if !self.files.contains_key(file) {
            self.files.insert(file.to_owned(), self.load(report, file, target));
        }
        let document = self.files[file].as_ref()?;
        let own = template_names(document);
        let piece = match part {
            Some(part) => document.get("templates").and_then(|templates| templates.get(part)).cloned(),
            None => document.get("steps").map(|_| as_template(report, document)),
        };
        let Some(mut piece) = piece else {
            let lacks = part.map_or("`steps`".to_owned(), |part| {
                format!("template `{part}`{}", did_you_mean(part, own.iter().map(String::as_str)))
            });
            report.at(target, code::UNKNOWN_NAME, format!("{} has no {lacks}", self.path(file).display()));
            if let Some(first) = own.first().filter(|_| part.is_none()) {
                report.hint(format!(
                    "to use one of its templates, add the name to the path, such as `#{first}`"
                ));
            }
            return None;
        };
        self.redirect(&mut piece, Some(file), &own);
        Some(piece)
    }

    fn load(&self, report: &mut Report, file: &str, target: &Node) -> Option<Node> {
        let path = self.path(file);
        let read = match self.commit {
            _ if file.starts_with('/') => Err(io::Error::other("the path is absolute")),
            Some(files) => read_of_commit(files, &path.to_string_lossy()),
            None => read(&path),
        };
        if read.is_err() && is_github_action(file) {
            return None;
        }
        let bytes = read.map_err(|error| {
            report.at(target, code::BAD_VALUE, format!("{} cannot be used: {error}", path.display()));
            report.hint("a path in `uses` begins at the folder of the file that contains it");
        });
        let (prefix, mut found) = (format!("{}#", path.display()), Report::default());
        // The copy is two levels deeper than the original.
        let document = super::decode(&bytes.ok()?, &mut found)
            .and_then(|text| super::parse(&text, DEPTH_MAX - 2, &mut found));
        report.extend(found.under(&prefix));
        let mut document = document?;
        document.set_pointers(prefix);
        Some(document)
    }

    fn path(&self, file: &str) -> PathBuf {
        let path = self.folder.join(file.strip_prefix("./").unwrap_or(file));
        match self.commit {
            Some(_) => resolve("", &path.to_string_lossy()).trim_start_matches("./").into(),
            None => path,
        }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.files.keys().map(|file| self.path(file))
    }

    /// Moves the names of the files out of the errors' pointers, and groups the errors by file.
    pub(super) fn locate(&self, mut errors: Vec<DefinitionError>) -> Vec<DefinitionError> {
        for file in self.paths().map(|path| path.display().to_string()) {
            for error in &mut errors {
                if let Some(pointer) = error.pointer.strip_prefix(&format!("{file}#")) {
                    (error.pointer, error.file) = (pointer.to_owned(), Some(file.clone()));
                }
            }
        }
        errors.sort_by(|one, other| one.file.cmp(&other.file));
        errors
    }
}

fn template_names(document: &Node) -> BTreeSet<String> {
    let templates = document.get("templates").and_then(Node::entries).unwrap_or_default();
    templates.iter().map(|template| template.key.clone()).collect()
}

/// Returns the name of the copy for `target`, which is relative to the file `from`.
fn resolve(from: &str, target: &str) -> String {
    if target.starts_with('/') {
        return target.to_owned();
    }
    let (path, part) = target.split_at(target.find('#').unwrap_or(target.len()));
    let folder = from.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut segments = Vec::new();
    for segment in folder.split('/').chain(path.split('/')) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => {
                segments.truncate(segments.len() - 1)
            }
            _ => segments.push(segment),
        }
    }
    let start = if segments.first() == Some(&"..") { "" } else { "./" };
    format!("{start}{}{part}", segments.join("/"))
}

/// Turns a `uses` step into a `workflow` step.
fn call_stored(step: &mut Node) {
    for entry in step.entries_mut() {
        match entry.key.as_str() {
            "uses" => entry.key = "workflow".to_owned(),
            "with" => entry.key = "inputs".to_owned(),
            _ => {}
        }
    }
}

/// Whether a path from the root of a repository stays in that repository.
pub(super) fn is_inside(path: &str) -> bool {
    path.split(['/', '\\']).all(|part| !matches!(part, "" | "..")) && !path.contains(char::is_control)
}

fn read_of_commit(files: &Files, path: &str) -> io::Result<Vec<u8>> {
    let reason = if is_inside(path) { "the commit has no such file" } else { "it is outside the repository" };
    files.get(path).cloned().flatten().ok_or_else(|| io::Error::other(reason))
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // An encoding needs at most four bytes for one byte of UTF-8.
    const FILE_MAX: u64 = 4 * DOCUMENT_MAX as u64;
    let metadata = path.metadata()?;
    if !metadata.is_file() || metadata.len() > FILE_MAX {
        return Err(io::Error::other(format!("it is not a file of at most {DOCUMENT_MAX} bytes")));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn as_template(report: &mut Report, document: &Node) -> Node {
    let mut kept = Vec::new();
    for entry in document.entries().unwrap_or_default() {
        let key = entry.key.as_str();
        if REFUSED.contains(&key) {
            report.at_key(
                entry,
                code::CONFLICT,
                format!("a file that is used as a template cannot have `{key}`"),
            );
            report.hint(
                "move the field to the file that uses this one, or apply this workflow and use its name",
            );
        } else if !IGNORED.contains(&key) && !is_extension(key) {
            kept.push(entry.clone());
        }
    }
    Node { value: Value::Map(kept), ..document.place() }
}

/// Declares the secrets of a used file in the main document.
pub(super) fn add_secrets(root: &mut Node, secrets: &Node) {
    let items =
        |node: &Node| if let Value::List(items) = &node.value { items.clone() } else { vec![node.clone()] };
    let mut all = root.get("secrets").map(items).unwrap_or_default();
    for secret in items(secrets) {
        if !all.iter().any(|known| known.value == secret.value) {
            all.push(secret);
        }
    }
    if let Some(declared) = field(root, "secrets", Value::Null) {
        *declared = Value::List(all);
    }
}

/// Returns a field of the document, after adding it if necessary.
pub(super) fn field<'n>(root: &'n mut Node, key: &str, initial: Value) -> Option<&'n mut Value> {
    if root.get(key).is_none()
        && let Value::Map(entries) = &mut root.value
    {
        let value = Node { pointer: format!("/{key}").into(), ..Node::new(initial, root.at) };
        entries.push(Entry { key: key.to_owned(), key_at: root.at, value });
    }
    Some(&mut root.get_mut(key)?.value)
}
