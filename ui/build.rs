//! Writes the tables of the files in `dist/` and in the manual. A macro could not do this, because cargo would
//! not notice a new file.

use std::{
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
};

fn main() -> Result<(), Box<dyn Error>> {
    embed("dist", "files.rs", |_| true)?;
    embed("../docs", "manual.rs", |file| {
        file.extension().is_some_and(|end| end == "md" || end == "png" || end == "txt")
    })
}

fn embed(root: &str, table: &str, is_wanted: fn(&Path) -> bool) -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={root}");
    let (mut folders, mut rows) = (vec![PathBuf::from(root)], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).map_err(|error| format!("ui/{root} cannot be read: {error}"))? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.is_file() && is_wanted(&path) {
                let name = path.strip_prefix(root)?;
                rows.push(format!(
                    r#"({name:?}, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?})))"#
                ));
            }
        }
    }
    rows.sort();
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join(table), format!("&[{}]", rows.join(",\n")))?)
}
