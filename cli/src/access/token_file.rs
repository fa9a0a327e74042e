//! The file of `orc token create --out`. It holds either a bare token or the lines of `--export`.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use crate::Failure;

const PREFIX: &str = "orct_";
/// The size of the largest file that can be a token file. `ORC_CA` may hold many certificates.
const BYTES_MAX: u64 = 1 << 20;

/// Shell commands that make a client use this token.
pub(super) fn exports(addresses: &str, token: &str, ca: Option<&str>) -> String {
    let quoted = |text: &str| format!("'{}'", text.trim().replace('\'', r"'\''"));
    let ca = ca.map(|pem| format!("\nexport ORC_CA={}", quoted(pem))).unwrap_or_default();
    format!("export ORC_ADDR={}\nexport ORC_TOKEN={token}{ca}", quoted(addresses))
}

/// The part of a token that is not secret.
pub(super) fn id_of(token: &str) -> Option<&str> {
    token.strip_prefix(PREFIX)?.get(..10)
}

/// Returns the token in the file, or `None` if the file is missing or empty. Any other file is an error,
/// because it must not be overwritten.
pub(super) fn read(path: &Path, wants_exports: bool) -> Result<Option<String>, Failure> {
    let foreign =
        || Failure::Usage(format!("{} exists and is not a token file: choose another file", path.display()));
    match fs::metadata(path) {
        Ok(found) if found.is_file() && found.len() <= BYTES_MAX => {}
        Ok(_) => return Err(foreign()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failure(path, &error)),
    }
    let content = fs::read_to_string(path).map_err(|error| failure(path, &error))?;
    let text = content.trim_start_matches('\u{feff}').trim();
    if text.is_empty() {
        return Ok(None);
    }
    let has_exports = text.starts_with("export ORC_ADDR='");
    let exported = || text.lines().find_map(|line| line.strip_prefix("export ORC_TOKEN="));
    let token = if has_exports { exported() } else { Some(text) };
    let token = token.filter(|text| id_of(text).is_some() && !text.contains(char::is_whitespace));
    let token = token.ok_or_else(foreign)?;
    if has_exports != wants_exports {
        let how = if has_exports { "with" } else { "without" };
        return Err(Failure::Usage(format!(
            "{} was written {how} --export: run the command {how} --export, or choose another file",
            path.display()
        )));
    }
    Ok(Some(token.to_owned()))
}

/// A private temporary file that replaces its target in one step. It is deleted unless it is committed.
pub(super) struct PendingFile<'a> {
    file: File,
    temporary: PathBuf,
    target: &'a Path,
}

impl<'a> PendingFile<'a> {
    pub(super) fn create(target: &'a Path) -> Result<Self, Failure> {
        let temporary = target.with_added_extension(format!("{}.tmp", uuid::Uuid::now_v7().simple()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary);
        Ok(Self { file: file.map_err(|error| failure(target, &error))?, temporary, target })
    }

    pub(super) fn commit(mut self, text: &str) -> Result<&'a Path, Failure> {
        writeln!(self.file, "{text}")
            .and_then(|()| self.file.sync_all())
            .and_then(|()| fs::rename(&self.temporary, self.target))
            .map_err(|error| failure(self.target, &error))?;
        Ok(self.target)
    }
}

impl Drop for PendingFile<'_> {
    fn drop(&mut self) {
        // After a commit, the file no longer exists under this name.
        fs::remove_file(&self.temporary).ok();
    }
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::Usage(format!("--out {}: {error}", path.display()))
}
