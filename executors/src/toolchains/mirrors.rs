//! Finds the parts of the mirrors' addresses that may be tokens. Micromamba prints these addresses in its errors.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// The folders in which micromamba looks for the machine's settings.
const FOLDERS: [&str; 2] = ["/etc/conda", "/var/lib/conda"];
/// Micromamba prints these words for every mirror, and the worker reads them.
const PUBLIC_PREFIXES: [&str; 2] = ["conda-forge", "linux-"];

/// The values to hide in the output of micromamba, each with a name.
pub(super) fn credentials() -> Vec<(String, String)> {
    let mut files: Vec<PathBuf> =
        ["CONDARC", "MAMBARC"].into_iter().filter_map(env::var_os).map(PathBuf::from).collect();
    for folder in FOLDERS.map(Path::new) {
        files.extend([".condarc", "condarc", ".mambarc"].map(|name| folder.join(name)));
        let entries = fs::read_dir(folder.join("condarc.d")).into_iter().flatten().flatten();
        files.extend(entries.map(|entry| entry.path()));
    }
    let settings = files.iter().filter_map(|file| fs::read(file).ok());
    settings.flat_map(|bytes| in_settings(&String::from_utf8_lossy(&bytes))).collect()
}

/// No rule tells a token from the name of a folder, so each word of an address counts, except for its host.
pub(super) fn in_settings(settings: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for word in settings.split(|letter: char| letter.is_whitespace() || "\"',[]{}".contains(letter)) {
        let Some((_, address)) = word.split_once("://") else { continue };
        let (authority, path) = address.split_once(['/', '?']).unwrap_or((address, ""));
        let login = authority.rsplit_once('@').map_or("", |(login, _)| login);
        let parts = login.split(':').chain(path.split(['/', '?', '&', '=']));
        let private = parts.filter(|part| !PUBLIC_PREFIXES.iter().any(|public| part.starts_with(*public)));
        found.extend(private.map(|part| ("of a mirror".to_owned(), part.to_owned())));
    }
    found
}
