//! Replaces files of a log. The new files stay invisible until all of them are complete.

use std::{
    collections::BTreeSet,
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use super::{
    Owner,
    chunk::compress,
    index::{Index, LogFile, PARTIAL},
    limits::Quota,
};

pub(super) struct Rewrite {
    folder: PathBuf,
    owner: Owner,
    quota: Quota,
    pub(super) replaced: Vec<LogFile>,
    /// The new files. The last one can grow while `is_open` is set.
    written: Vec<LogFile>,
    /// The lines of the last file that are not on the disk yet.
    text: Vec<u8>,
}

impl Rewrite {
    pub(super) fn new(folder: &Path, owner: Owner, quota: Quota) -> Rewrite {
        let folder = folder.to_owned();
        Rewrite { folder, owner, quota, replaced: Vec::new(), written: Vec::new(), text: Vec::new() }
    }

    /// Adds the lines that remain of `source` between two offsets. The new files also span the offsets without
    /// lines, so that they replace the stored copies of those.
    pub(super) fn add(&mut self, source: &LogFile, start: u64, end: u64, text: &[u8]) -> io::Result<()> {
        // Offsets jump at a restart. After a power loss, only the artifact store has the lines before the jump.
        if self.written.last().is_some_and(|file| file.end() + 1 < start) {
            self.close()?;
        }
        let is_full = (self.text.len() + text.len()) as u64 > self.quota.block_bytes();
        if is_full && !self.text.is_empty() && !text.is_empty() {
            self.write()?;
        }
        match self.written.last_mut().filter(|file| file.is_open) {
            Some(file) => file.stated_end = Some(end),
            None => {
                let lines_before = if start == source.start { source.lines_before } else { 0 };
                self.written.push(LogFile { lines_before, stated_end: Some(end), ..LogFile::open_at(start) });
            }
        }
        self.text.extend_from_slice(text);
        Ok(())
    }

    /// Ends the last file, because the next offsets belong to lines that stay elsewhere.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.write()?;
        if let Some(file) = self.written.last_mut() {
            file.is_open = false;
        }
        Ok(())
    }

    /// A plain file can continue afterwards, but a block cannot.
    fn write(&mut self) -> io::Result<()> {
        let Some(file) = self.written.last_mut().filter(|file| file.is_open) else { return Ok(()) };
        let mut bytes = std::mem::take(&mut self.text);
        if self.quota.is_compressed {
            (file.text_bytes, file.is_open) = (Some(bytes.len() as u64), false);
            bytes = compress(&bytes)?;
        }
        let (path, is_new) = (partial_path(&self.folder, self.owner, file), file.length == 0);
        let mut options = OpenOptions::new();
        options.write(true).create(is_new).truncate(is_new).append(!is_new).mode(0o600);
        file.length += bytes.len() as u64;
        options.open(path)?.write_all(&bytes)
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.close()?;
        self.written
            .iter()
            .try_for_each(|file| fs::File::open(partial_path(&self.folder, self.owner, file))?.sync_data())
    }

    pub(super) fn commit(&mut self, index: &Mutex<Index>) -> io::Result<()> {
        self.close()?;
        let mut paths = BTreeSet::new();
        // A notice follows its gap. In this order, a crash leaves no gap without its notice.
        for file in self.written.iter().rev() {
            let path = file.path(&self.folder, self.owner);
            fs::rename(partial_path(&self.folder, self.owner, file), &path)?;
            paths.insert(path);
        }
        index.lock().replace(self.owner, &self.replaced, &std::mem::take(&mut self.written));
        let old = self.replaced.iter().map(|file| file.path(&self.folder, self.owner));
        old.filter(|path| !paths.contains(path)).for_each(|path| remove(&path));
        Ok(())
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        self.written.iter().for_each(|file| remove(&partial_path(&self.folder, self.owner, file)));
    }
}

fn partial_path(folder: &Path, owner: Owner, file: &LogFile) -> PathBuf {
    folder.join(format!("{owner}.{:x}{PARTIAL}", file.start))
}

pub(super) fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "an old log cannot be removed");
    }
}
