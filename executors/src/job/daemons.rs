//! Gives the daemons of each job their own addresses. At a shared address, `sockets.pl` would refuse all jobs but
//! the first.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use super::{SamePath, TempFolder};

/// The variables through which tools find a daemon, each with its place in the job's folder. `None` means the
/// job's temporary folder.
const PLACES: [(&str, Option<&str>); 6] = [
    ("HOME", Some("home")),
    ("TMPDIR", None),
    ("XDG_RUNTIME_DIR", Some("run")),
    ("XDG_CACHE_HOME", Some("home/.cache")),
    ("GRADLE_USER_HOME", Some("home/.gradle")),
    ("SCCACHE_SERVER_UDS", Some("run/sccache")),
];
/// Java ignores `HOME` and `TMPDIR`.
const JAVA: &str = "JAVA_TOOL_OPTIONS";
/// The build servers of .NET always listen in `/tmp`.
const TURNED_OFF: [(&str, &str); 2] = [("MSBUILDDISABLENODEREUSE", "1"), ("UseSharedCompilation", "false")];

/// Replaces each place that other jobs could share, and returns their names. `env` must have `HOME` and `TMPDIR`.
pub(crate) fn keep_daemons_apart(
    same_path: &SamePath,
    temp: &TempFolder,
    env: &mut BTreeMap<String, String>,
) -> Vec<&'static str> {
    let (job, temp, mut moved) = (same_path.folder(), temp.path(), Vec::new());
    env.entry("XDG_RUNTIME_DIR".to_owned()).or_insert_with(|| job.join("run").display().to_string());
    for (name, place) in PLACES {
        if let Some(value) = env.get_mut(name)
            && !is_inside(&same_path.real(value), [job, temp])
        {
            *value = place.map_or_else(|| temp.to_owned(), |place| job.join(place)).display().to_string();
            moved.push(name);
        }
    }
    let folders = format!("-Duser.home=\"{}\" -Djava.io.tmpdir=\"{}\"", env["HOME"], env["TMPDIR"]);
    let options = env.entry(JAVA.to_owned()).or_default();
    if !options.ends_with(&folders) {
        *options = format!("{options} {folders}");
    }
    env.extend(TURNED_OFF.map(|(name, value)| (name.to_owned(), value.to_owned())));
    moved
}

/// The worker's variables that [`keep_daemons_apart`] must see if a program inherits them. The first three
/// places are always set.
pub(crate) fn inherited_places() -> BTreeMap<String, String> {
    let names = PLACES.into_iter().skip(3).map(|(name, _)| name).chain([JAVA]);
    names.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?))).collect()
}

/// An empty value selects a tool's default, and a backslash begins the name of an abstract socket.
fn is_inside(value: &str, folders: [&Path; 2]) -> bool {
    let path = Path::new(value);
    let is_relative = path.is_relative() && !value.is_empty() && !value.starts_with('\\');
    (is_relative || folders.iter().any(|folder| path.starts_with(folder)))
        && path.components().all(|part| part != Component::ParentDir)
}
