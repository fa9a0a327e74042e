//! Reads the examples of the manual.

use std::path::{Path, PathBuf};

/// The workflow files that compile without further files, each with the path of its page.
pub(super) fn examples() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pages = vec![root.join("README.md")];
    add_pages(&root.join("docs"), &mut pages);
    pages.sort();
    let mut found = Vec::new();
    for page in pages {
        let text = std::fs::read_to_string(&page).unwrap();
        let name = page.strip_prefix(&root).unwrap().display().to_string();
        for block in text.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()) {
            let indent = block.len() - block.trim_start_matches(' ').len();
            let lines: Vec<&str> = block.lines().map(|line| line.get(indent..).unwrap_or_default()).collect();
            if lines.iter().any(|line| line.starts_with("steps:")) && !block.contains("uses: ./") {
                found.push((name.clone(), lines.join("\n") + "\n"));
            }
        }
    }
    assert!(found.len() >= 80, "only {} examples", found.len());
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
