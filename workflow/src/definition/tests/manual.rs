//! Reads the examples of the manual.

use std::path::{Path, PathBuf};

use crate::definition::{Compiled, Compiler, DefinitionErrors, bundle::Bundler, repository::Files};

/// A workflow file in the manual.
pub(super) struct Example {
    pub(super) page: String,
    pub(super) text: String,
    /// The files that the page has asked its reader to save so far.
    pub(super) files: Files,
}

impl Example {
    /// Compiles a text in the place of this example.
    pub(super) fn compile(&self, compiler: &Compiler<'_>, text: &str) -> Result<Compiled, DefinitionErrors> {
        compiler.bundle(Bundler::of_commit("example.yaml", &self.files), text.as_bytes(), |_| {}).result
    }
}

pub(super) fn examples() -> Vec<Example> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pages = vec![root.join("README.md")];
    add_pages(&root.join("docs"), &mut pages);
    pages.sort();
    let mut found = Vec::new();
    for page in pages {
        let text = std::fs::read_to_string(&page).unwrap();
        let name = page.strip_prefix(&root).unwrap().display().to_string();
        let (parts, mut files) = (text.split("```yaml\n").collect::<Vec<_>>(), Files::new());
        for (before, rest) in parts.iter().zip(&parts[1..]) {
            let block = rest.split("```").next().unwrap_or_default();
            let indent = block.len() - block.trim_start_matches(' ').len();
            let lines: Vec<&str> = block.lines().map(|line| line.get(indent..).unwrap_or_default()).collect();
            let text = lines.join("\n") + "\n";
            if let Some((_, file)) =
                before.trim_end().strip_suffix("`:").and_then(|start| start.rsplit_once('`'))
            {
                files.insert(file.to_owned(), Some(text.clone().into_bytes()));
            }
            if lines.iter().any(|line| line.starts_with("steps:")) {
                found.push(Example { page: name.clone(), text, files: files.clone() });
            }
        }
    }
    assert!(found.len() >= 60, "only {} examples", found.len());
    found
}

fn add_pages(folder: &Path, pages: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_pages(&path, pages);
        } else if path.extension().is_some_and(|ending| ending == "md") {
            pages.push(path);
        }
    }
}
