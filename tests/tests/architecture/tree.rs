//! Reads the text files of this repository.

use std::path::{Path, PathBuf};

/// The path is relative to the root and uses `/`.
pub struct File {
    pub path: String,
    pub text: String,
}

/// Build output, version control, data of local clusters and third-party files are not checked.
const SKIPPED: [&str; 8] =
    [".git", ".orc-data", ".rocksdb", "target", "dist", "node_modules", "__pycache__", "LICENSE"];

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the root").to_owned()
}

/// All text files of the project except logs.
pub fn text_files() -> Vec<File> {
    let mut files = Vec::new();
    collect(&root(), "", &mut files);
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

pub fn rust_files() -> Vec<File> {
    text_files().into_iter().filter(|file| file.path.ends_with(".rs")).collect()
}

/// The crate folder that contains a path.
pub fn crate_of(path: &str) -> &str {
    path.split('/').next().unwrap_or(path)
}

fn collect(folder: &Path, prefix: &str, files: &mut Vec<File>) {
    let entries = std::fs::read_dir(folder).expect("a folder of the repository can be read");
    for entry in entries {
        let entry = entry.expect("a folder of the repository can be read");
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = entry.file_type().expect("an entry has a type");
        if SKIPPED.contains(&name.as_str()) || name.ends_with(".log") {
            continue;
        }
        let path = format!("{prefix}{name}");
        if kind.is_dir() {
            collect(&entry.path(), &format!("{path}/"), files);
        } else if kind.is_file()
            && let Ok(text) = std::fs::read_to_string(entry.path())
        {
            files.push(File { path, text });
        }
    }
}

#[test]
fn a_path_names_its_crate() {
    assert_eq!(crate_of("raft/src/lib.rs"), "raft");
    assert_eq!(crate_of("Makefile"), "Makefile");
}
