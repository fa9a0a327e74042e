//! Finds and reads the workflow files given as arguments. A folder stands for all workflow files in it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde::de::IgnoredAny;

use crate::{Failure, args::values, output::note};
use orc_workflow::{
    definition::{repository, used_files},
    text,
};

pub(super) struct WorkflowFile {
    pub(super) name: String,
    pub(super) text: Vec<u8>,
}

/// The `.orc` folder of the repository that contains the current folder, as a relative path.
pub(crate) fn repository_folder() -> Result<PathBuf, Failure> {
    let here = std::env::current_dir().map_err(|error| Failure::file(Path::new("."), &error))?;
    folder_around(&here).ok_or_else(|| {
        let text = "found no folder `.orc` here or above: go to a repository that has one, or create it with `orc init`";
        Failure::Usage(text.to_owned())
    })
}

fn folder_around(here: &Path) -> Option<PathBuf> {
    let mut up = PathBuf::new();
    for folder in here.ancestors() {
        if folder.join(repository::FOLDER).is_dir() {
            return Some(up.join(repository::FOLDER));
        }
        if folder.join(".git").exists() {
            break;
        }
        up.push("..");
    }
    None
}

/// Reads all given files and folders. The files of a folder are sorted by name.
/// With `is_for_commits`, each file in `.orc/` counts as the file of a repository.
pub(super) fn read(paths: &[PathBuf], is_for_commits: bool) -> Result<Vec<WorkflowFile>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(WorkflowFile { name: path.display().to_string(), text: values::read_bytes(path)? });
            continue;
        }
        let before = files.len();
        for path in of_folder(path)? {
            let (name, text) = (path.display().to_string(), values::read_bytes(&path)?);
            match is_other_document(&text) {
                true => note(&format!("{name}: left out, it has neither `name` nor `steps`")),
                false => files.push(WorkflowFile { name, text }),
            }
        }
        if files.len() == before {
            let text = format!("{} has no workflow file: .yaml, .yml or .json", path.display());
            return Err(Failure::Usage(text));
        }
    }
    Ok(without_pieces(files, is_for_commits))
}

/// Leaves out the files that are only pieces of the given workflows. They are checked where they are used.
fn without_pieces(mut files: Vec<WorkflowFile>, is_for_commits: bool) -> Vec<WorkflowFile> {
    let is_piece = |file: &WorkflowFile| missing_fields(&file.text) > 0;
    let used: Vec<PathBuf> = files
        .iter()
        .filter(|file| !is_piece(file))
        .flat_map(|file| used_files(Path::new(&file.name), &file.text))
        .filter_map(|path| path.canonicalize().ok())
        .collect();
    let is_used =
        |file: &WorkflowFile| Path::new(&file.name).canonicalize().is_ok_and(|path| used.contains(&path));
    files.retain(|file| !(is_used(file) && is_piece(file)));
    let of_commits: Vec<PathBuf> = files
        .iter()
        .filter(|file| repository::is_marked(&file.text) || is_for_commits && is_unmarked_caller(file))
        .flat_map(|file| used_files(Path::new(&file.name), &file.text))
        .filter_map(|path| path.canonicalize().ok())
        .collect();
    // In a repository, a used file may have a name, and may need the `git` and the secrets of its caller.
    files.retain(|file| {
        !Path::new(&file.name).canonicalize().is_ok_and(|path| of_commits.contains(&path))
            || repository::is_marked(&file.text)
    });
    files
}

/// Whether a file runs for a commit because of its folder. Files that use each other stay, and report their cycle.
fn is_unmarked_caller(file: &WorkflowFile) -> bool {
    let path = Path::new(&file.name);
    let is_itself = |used: &PathBuf| used.canonicalize().ok() == path.canonicalize().ok();
    repository::is_in_folder(path) && !used_files(path, &file.text).iter().any(is_itself)
}

fn of_folder(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let wrong = |error: std::io::Error| Failure::file(folder, &error);
    let entries = std::fs::read_dir(folder).map_err(wrong)?;
    let paths: Result<Vec<PathBuf>, _> = entries.map(|entry| entry.map(|entry| entry.path())).collect();
    let is_document = |path: &PathBuf| {
        let ending = path.extension().and_then(|ending| ending.to_str());
        path.is_file() && ending.is_some_and(|ending| ["yaml", "yml", "json"].contains(&ending))
    };
    let mut paths: Vec<PathBuf> = paths.map_err(wrong)?.into_iter().filter(is_document).collect();
    paths.sort();
    Ok(paths)
}

/// Whether a YAML or JSON file holds something other than a workflow, such as inputs or settings. A file that
/// cannot be parsed counts as a workflow, so that the compiler reports its errors.
fn is_other_document(bytes: &[u8]) -> bool {
    missing_fields(bytes) == 2
}

/// Counts how many of `name` and `steps` a document lacks.
fn missing_fields(bytes: &[u8]) -> usize {
    let Ok(text) = text::decode(bytes) else { return 0 };
    match serde_saphyr::from_str::<Option<BTreeMap<String, IgnoredAny>>>(&text) {
        Ok(Some(map)) => ["name", "steps"].into_iter().filter(|field| !map.contains_key(*field)).count(),
        Ok(None) | Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stands_for_its_workflow_files() {
        let folder = tempfile::tempdir().expect("a folder");
        let put = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).expect("a file");
        put("b.yaml", "name: B\nsteps: []\n");
        put("a.json", r#"{"name": "A"}"#);
        put("inputs.json", r#"{"version": "3.10"}"#);
        put("wrong.yml", "steps: [");
        put("ci.yaml", "name: CI\ntriggers: { push: {} }\nsteps: [{ uses: used.yaml }]");
        put("used.yaml", "name: U\nsteps: [{ run: x, if: git.fork }]");
        put("notes.txt", "name: no");
        std::fs::create_dir(folder.path().join("more.yaml")).expect("a folder");
        let read_names = |paths: &[PathBuf]| -> Result<Vec<String>, Failure> {
            let name =
                |file: WorkflowFile| Path::new(&file.name).file_name().map(|name| name.display().to_string());
            Ok(read(paths, true)?.into_iter().filter_map(name).collect())
        };
        let found = read_names(&[folder.path().to_owned()]).expect("the folder can be read");
        assert_eq!(found, ["a.json", "b.yaml", "ci.yaml", "wrong.yml"]);
        assert_eq!(
            read_names(&[folder.path().join("notes.txt")]).expect("a named file is accepted"),
            ["notes.txt"]
        );
        assert!(read_names(&[folder.path().join("more.yaml")]).is_err(), "an empty folder is a mistake");
    }

    #[test]
    fn the_folder_of_workflows_is_searched_up_to_the_root_of_the_repository() {
        let root = tempfile::tempdir().expect("a folder");
        for path in [".orc", "src/deep", "vendor/.git"] {
            std::fs::create_dir_all(root.path().join(path)).expect("a folder");
        }
        let found = ["", "src/deep", "vendor"].map(|path| folder_around(&root.path().join(path)));
        assert_eq!(found, [Some(PathBuf::from(".orc")), Some(PathBuf::from("../../.orc")), None]);
    }

    #[test]
    fn the_text_under_the_reserved_key_is_not_parsed() {
        assert_eq!(missing_fields(br#"{"$serde_json::private::RawValue": "{\"name\": 1}"}"#), 2);
    }
}
