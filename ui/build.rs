//! Writes the table of the files in `dist/`. A macro could not do this, because cargo would not notice a new
//! file.

use std::{env, error::Error, fs, path::Path};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=dist");
    let mut rows = Vec::new();
    for entry in fs::read_dir("dist").map_err(|error| format!("ui/dist cannot be read: {error}"))? {
        let name = entry?.file_name();
        rows.push(format!(
            r#"({name:?}, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/dist/", {name:?})))"#
        ));
    }
    rows.sort();
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("files.rs"), format!("&[{}]", rows.join(",\n")))?)
}
