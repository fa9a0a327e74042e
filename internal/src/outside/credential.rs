//! Reads the key or token of another system from a variable or a file, which keeps it out of the process list.

use std::{
    env, fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

const FILE_BYTES_MAX: usize = 64 * 1024;

/// A key, token or password. Its `Debug` form hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    value: String,
    /// The file, and the flag or variable that names it.
    file: Option<(PathBuf, String)>,
}

/// Why a credential cannot be read. The text has neither the value nor the path.
#[derive(Debug)]
pub struct CredentialError(String);

impl Credential {
    /// Reads the variable `name`, or else the file that `{name}_FILE` names. Empty variables count as unset.
    pub fn from_env(name: &str) -> Result<Option<Self>, CredentialError> {
        let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
        if let Some(value) = variable(name) {
            return Self::parse(value.as_encoded_bytes(), name).map(Some);
        }
        let file_variable = format!("{name}_FILE");
        variable(&file_variable).map(|path| Self::from_file(path.as_ref(), &file_variable)).transpose()
    }

    /// Errors name the flag or variable `origin` but not the path, which may be a key given by mistake.
    pub fn from_file(path: &Path, origin: &str) -> Result<Self, CredentialError> {
        let file = Some((path.to_owned(), origin.to_owned()));
        let origin = format!("the file of {origin}");
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| CredentialError(format!("{origin} cannot be read: {error}")))?;
        if bytes.len() > FILE_BYTES_MAX {
            return Err(CredentialError(format!("{origin} is larger than 64 KiB, so it is not a key")));
        }
        Ok(Credential { file, ..Self::parse(&bytes, &origin)? })
    }

    /// Reads the file again. A client calls this for each request or connection, so a rotation needs no restart.
    /// The value stays if it came from a variable or a pipe, or if its file has been removed.
    pub fn reread(&self) -> Result<Self, CredentialError> {
        match &self.file {
            Some((path, origin)) if path.is_file() => Self::from_file(path, origin),
            Some(_) | None => Ok(self.clone()),
        }
    }

    /// Drops the byte order mark and the white space that editors and shells add.
    fn parse(bytes: &[u8], origin: &str) -> Result<Self, CredentialError> {
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        match text.map(|text| text.trim_start_matches('\u{feff}').trim()) {
            None => Err(CredentialError(format!("{origin} is not UTF-8 text: save it as UTF-8"))),
            Some("") => Err(CredentialError(format!("{origin} is empty"))),
            Some(text) => Ok(Credential::from(text.to_owned())),
        }
    }

    pub fn expose(&self) -> &str {
        &self.value
    }
}

impl From<String> for Credential {
    fn from(value: String) -> Self {
        Credential { value, file: None }
    }
}

impl fmt::Display for CredentialError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for CredentialError {}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotated_file_is_read_again() {
        let path = env::temp_dir().join(format!("orc-credential-{}", std::process::id()));
        std::fs::write(&path, "old").unwrap();
        let key = Credential::from_file(&path, "KEY_FILE").unwrap();
        std::fs::write(&path, "").unwrap();
        assert_eq!(key.reread().unwrap_err().to_string(), "the file of KEY_FILE is empty");
        std::fs::write(&path, "new").unwrap();
        assert_eq!(key.reread().unwrap().expose(), "new");
        std::fs::remove_file(&path).unwrap();
        assert_eq!(key.reread().unwrap().expose(), "old");
    }

    #[test]
    fn a_key_is_read_as_editors_save_it_or_refused_with_the_cause() {
        let table: [(&[u8], Result<&str, &str>); 4] = [
            (b"key\n", Ok("key")),
            (b"\xef\xbb\xbf key\r\n", Ok("key")),
            (b" \n", Err("KEY is empty")),
            (b"\xff\xfek\0e\0y\0", Err("KEY is not UTF-8 text: save it as UTF-8")),
        ];
        for (bytes, expected) in table {
            let parsed = Credential::parse(bytes, "KEY").map_err(|error| error.to_string());
            assert_eq!(parsed.as_ref().map(Credential::expose).map_err(String::as_str), expected);
        }
    }
}
