//! Reads a backup file from beginning to end, and checks every checksum.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufReader, Read, Write},
    path::{Path, PathBuf},
};

use orc_domain::Artifact;

use super::{BackupEnd, BackupError, BackupManifest, BackupPart, MAGIC, end_length, error::file};
use crate::{
    codec::{self, HEADER, Stored},
    store::{
        files::{create_folder, remove_folder},
        stored_files,
    },
};

/// The size limit for a manifest. Valid manifests are smaller, because a database has only a few thousand
/// files.
const ENVELOPE_MAX: u32 = 64 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// A backup file whose manifest was read.
pub(super) struct Source {
    path: PathBuf,
    input: BufReader<File>,
    manifest: BackupManifest,
}

/// Reads a whole backup file and checks every checksum. This call blocks.
pub fn verify(path: &Path) -> Result<BackupManifest, BackupError> {
    let mut source = Source::open(path)?;
    source.take_files(|_| Ok((io::sink(), PathBuf::new())))?;
    Ok(source.manifest)
}

/// Lists the artifacts, caches and logs whose content a backup refers to. The state is unpacked into `scratch`, a new
/// folder that is deleted afterwards. This call blocks.
pub fn list_files(path: &Path, scratch: &Path) -> Result<Vec<Artifact>, BackupError> {
    let mut source = Source::open(path)?;
    let listed = source.unpack(scratch).and_then(|_| {
        stored_files(scratch).map_err(|error| BackupError::rows(path, &source.manifest.maker(), error))
    });
    let removed = remove_folder(scratch).map_err(file(scratch));
    listed.and_then(|files| removed.map(|()| files))
}

impl Source {
    /// Reads the manifest, and checks the length of the file against it.
    pub(super) fn open(path: &Path) -> Result<Source, BackupError> {
        let wrap = || file(path);
        let input = File::open(path).map_err(wrap())?;
        let found = input.metadata().map_err(wrap())?.len();
        let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
        let mut magic = [0; MAGIC.len()];
        match input.read_exact(&mut magic) {
            Ok(()) if magic == MAGIC => {}
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(wrap()(error)),
            Ok(()) | Err(_) => return Err(BackupError::Foreign { path: path.to_owned() }),
        }
        let (manifest, length) = envelope::<BackupManifest>(&mut input, path, "its manifest", "a newer orc")?;
        check(path, &manifest)?;
        let files = manifest.files.iter().try_fold(0u64, |sum, part| sum.checked_add(part.size));
        let around = MAGIC.len() as u64 + length + end_length(manifest.files.len());
        let expected = files.and_then(|files| files.checked_add(around));
        let expected = expected.ok_or_else(|| BackupError::damaged(path, "its manifest"))?;
        if found < expected {
            return Err(BackupError::Short { path: path.to_owned(), expected, found });
        }
        if found > expected {
            return Err(BackupError::damaged(
                path,
                format!("its end, which {} bytes follow", found - expected),
            ));
        }
        Ok(Source { path: path.to_owned(), input, manifest })
    }

    pub(super) fn manifest(&self) -> &BackupManifest {
        &self.manifest
    }

    /// Writes the files of the state into a new folder, and returns their paths.
    pub(super) fn unpack(&mut self, folder: &Path) -> Result<Vec<PathBuf>, BackupError> {
        create_folder(folder).map_err(file(folder))?;
        let mut paths = Vec::new();
        self.take_files(|part| {
            let path = folder.join(&part.name);
            let made = File::create_new(&path).map_err(file(&path))?;
            paths.push(path.clone());
            Ok((made, path))
        })?;
        Ok(paths)
    }

    /// Copies each file to the writer that `open` returns, then compares the checksums.
    fn take_files<W: Write>(
        &mut self,
        mut open: impl FnMut(&BackupPart) -> Result<(W, PathBuf), BackupError>,
    ) -> Result<(), BackupError> {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut found = Vec::new();
        for part in &self.manifest.files {
            let (mut out, to) = open(part)?;
            let (mut left, mut checksum) = (part.size, 0);
            while left > 0 {
                let length = usize::try_from(left).unwrap_or(BUFFER_BYTES).min(BUFFER_BYTES);
                let piece = &mut buffer[..length];
                self.input.read_exact(piece).map_err(file(&self.path))?;
                checksum = crc32c::crc32c_append(checksum, piece);
                out.write_all(piece).map_err(file(&to))?;
                left -= length as u64;
            }
            found.push(checksum.to_be_bytes());
        }
        let maker = self.manifest.maker();
        let (BackupEnd { checksums }, _) = envelope(&mut self.input, &self.path, "its end", &maker)?;
        if checksums.len() != found.len() {
            return Err(BackupError::damaged(&self.path, "its end"));
        }
        let wrong = found.iter().zip(&checksums).position(|(found, expected)| found != expected);
        match wrong {
            Some(number) => {
                Err(BackupError::damaged(&self.path, format!("file {}", self.manifest.files[number].name)))
            }
            None => Ok(()),
        }
    }
}

/// Checks the format version and the file names. An unchecked name could point outside the target folder.
fn check(path: &Path, manifest: &BackupManifest) -> Result<(), BackupError> {
    if manifest.format != crate::identity::FORMAT {
        let version = codec::Why::Version(u8::try_from(manifest.format).unwrap_or(u8::MAX));
        let source = codec::Corrupt { what: codec::Kind::Backup, why: version };
        return Err(BackupError::corrupt(path, "its manifest", &manifest.maker(), source));
    }
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let is_plain = |name: &str| !name.starts_with('.') && !name.is_empty() && name.bytes().all(legal);
    let mut names = BTreeSet::new();
    if manifest.files.iter().all(|part| is_plain(&part.name) && names.insert(&part.name)) {
        return Ok(());
    }
    Err(BackupError::damaged(path, "its manifest, which has wrong names of files"))
}

/// Reads a value with its envelope. Returns the value and the number of bytes read.
fn envelope<T: Stored>(
    input: &mut impl Read,
    path: &Path,
    at: &str,
    maker: &str,
) -> Result<(T, u64), BackupError> {
    let short = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => BackupError::damaged(path, format!("{at}, which is cut off")),
        _ => file(path)(error),
    };
    let mut header = [0; HEADER];
    input.read_exact(&mut header).map_err(short)?;
    let length = codec::length_after(&header);
    if length > ENVELOPE_MAX {
        return Err(BackupError::damaged(path, at));
    }
    let mut bytes = header.to_vec();
    let read = input.take(length.into()).read_to_end(&mut bytes).map_err(file(path))?;
    if read as u64 != u64::from(length) {
        return Err(short(io::ErrorKind::UnexpectedEof.into()));
    }
    let value = codec::decode(&bytes).map_err(|error| BackupError::corrupt(path, at, maker, error))?;
    Ok((value, bytes.len() as u64))
}
