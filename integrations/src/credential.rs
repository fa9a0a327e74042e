//! Reads the key or token of another system from the environment, which keeps it out of the process list.

use std::{env, fmt, fs::File, io::Read, path::Path};

use crate::Error;

const FILE_BYTES_MAX: usize = 64 * 1024;

/// A key, token or password. Its `Debug` form hides it.
#[derive(Clone)]
pub(crate) struct Credential(String);

impl Credential {
    /// Reads the variable `name`, or else the file that `{name}_FILE` names. Empty variables count as unset.
    pub(crate) fn from_env(name: &str) -> Result<Option<Self>, Error> {
        let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
        if let Some(value) = variable(name) {
            return Self::parse(value.as_encoded_bytes(), name).map(Some);
        }
        let file_variable = format!("{name}_FILE");
        variable(&file_variable).map(|path| Self::from_file(path.as_ref(), &file_variable)).transpose()
    }

    /// Errors name the flag or variable `origin` but not the path, which may be a key given by mistake.
    pub(crate) fn from_file(path: &Path, origin: &str) -> Result<Self, Error> {
        let origin = format!("the file of {origin}");
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| Error::Usage(format!("{origin} cannot be read: {error}")))?;
        if bytes.len() > FILE_BYTES_MAX {
            return Err(Error::Usage(format!("{origin} is larger than 64 KiB, so it is not a key")));
        }
        Self::parse(&bytes, &origin)
    }

    /// Drops the byte order mark and the white space that editors and shells add.
    fn parse(bytes: &[u8], origin: &str) -> Result<Self, Error> {
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        match text.map(|text| text.trim_start_matches('\u{feff}').trim()) {
            None => Err(Error::Usage(format!("{origin} is not UTF-8 text: save it as UTF-8"))),
            Some("") => Err(Error::Usage(format!("{origin} is empty"))),
            Some(text) => Ok(Credential(text.to_owned())),
        }
    }

    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
