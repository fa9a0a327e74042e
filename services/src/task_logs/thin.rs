//! Shortens a full log, one chunk at a time, so that the writer can take new lines in between. A first pass
//! measures the attempts, and a second one rewrites the files that lose lines.

use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use super::{
    Owner,
    chunk::{Chunk, is_loss},
    index::{Index, LogFile},
    limits::Quota,
    line::Line,
    rewrite::Rewrite,
    shares::{BYTE_COST, Shares, Verdict},
};

pub(super) struct Thinning {
    folder: PathBuf,
    owner: Owner,
    pub(super) quota: Quota,
    files: Vec<LogFile>,
    /// The files that the first pass could not read. They stay, so that readers turn to their stored copies.
    lost: Vec<LogFile>,
    /// The pass has handled the lines up to here.
    offset: u64,
    is_measured: bool,
    shares: Shares,
    rewrite: Rewrite,
}

impl Thinning {
    /// The files must not grow any more.
    pub(super) fn new(folder: &Path, owner: Owner, files: Vec<LogFile>, quota: Quota) -> Thinning {
        Thinning {
            folder: folder.to_owned(),
            owner,
            quota,
            files,
            lost: Vec::new(),
            offset: 0,
            is_measured: false,
            shares: Shares::new(quota),
            rewrite: Rewrite::new(folder, owner, quota),
        }
    }

    /// Continues for at least this many counted bytes. Returns whether the work is done.
    pub(super) fn advance(&mut self, mut bytes: u64, index: &Mutex<Index>) -> io::Result<bool> {
        while bytes > 0 {
            let place = self.files.partition_point(|file| file.end() <= self.offset);
            if let Some(&file) = self.files.get(place) {
                bytes = bytes.saturating_sub(self.take_chunk(&file)?);
            } else if !self.is_measured && self.shares.divide() {
                (self.is_measured, self.offset) = (true, 0);
            } else {
                self.rewrite.commit(index)?;
                self.plan_next(&mut index.lock());
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the counted bytes of the chunk.
    fn take_chunk(&mut self, file: &LogFile) -> io::Result<u64> {
        let Some(chunk) = self.read(file)? else {
            self.offset = file.end();
            return self.rewrite.close().map(|()| 0);
        };
        let text_bytes = file.text_bytes.unwrap_or(file.length).max(1);
        let byte_cost = (file.counted_bytes() * BYTE_COST).div_ceil(text_bytes);
        if self.is_measured {
            self.cut(file, &chunk, byte_cost)?;
        } else {
            for (_, bytes, line) in lines_after(&chunk, self.offset) {
                self.shares.measure(&line, bytes.len() as u64 * byte_cost);
            }
        }
        self.offset = chunk.end;
        Ok(chunk.bytes.len() as u64 * byte_cost / BYTE_COST)
    }

    /// Both passes must see the same lines, so a file that is lost in between ends the thinning.
    fn read(&mut self, file: &LogFile) -> io::Result<Option<Chunk>> {
        if self.lost.contains(file) {
            return Ok(None);
        }
        let read = File::open(file.path(&self.folder, self.owner)).and_then(|open| {
            if open.metadata()?.len() < file.length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Chunk::after(&open, file, self.offset)
        });
        match read {
            Err(error) if is_loss(&error) && !self.is_measured && self.offset <= file.start => {
                self.lost.push(*file);
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn cut(&mut self, file: &LogFile, chunk: &Chunk, byte_cost: u64) -> io::Result<()> {
        // Small blocks are joined with their neighbours.
        let is_full_block = file.text_bytes.is_some_and(|bytes| bytes >= self.quota.block_bytes() / 2);
        let mut stays = is_full_block && self.offset <= file.start;
        let (mut text, mut previous) = (Vec::new(), None);
        for (offset, bytes, line) in lines_after(chunk, self.offset) {
            let verdict = self.shares.judge(&line, bytes.len() as u64 * byte_cost);
            stays &= matches!(verdict, Verdict::Keep);
            let fields = match &verdict {
                Verdict::Keep => line.fields,
                Verdict::Replace(notice) => notice.as_bytes(),
                Verdict::Drop => continue,
            };
            // Readers of a plain file search for an offset, so each of its lines must state one.
            let follows = previous.replace(offset).is_some_and(|last| last + bytes.len() as u64 == offset);
            if follows && self.quota.is_compressed && matches!(verdict, Verdict::Keep) {
                text.extend_from_slice(bytes);
            } else {
                write!(text, r#"{{"to":{offset},"#)?;
                text.extend_from_slice(fields);
            }
        }
        if stays {
            return self.rewrite.close();
        }
        if chunk.end >= file.end() {
            self.rewrite.replaced.push(*file);
        }
        self.rewrite.add(file, chunk.start.max(self.offset), chunk.end, &text)
    }

    /// Measuring reads the whole log, so it waits for some growth even if a step is close to its limit.
    fn plan_next(&self, index: &mut Index) {
        let files = index.files(self.owner);
        let measured = files.iter().filter(|file| file.end() <= self.offset);
        let bytes: u64 = measured.map(LogFile::counted_bytes).sum();
        let next = bytes + self.shares.step_room().max(bytes / 16);
        let limit = self.quota.owner_bytes;
        index.defer_thinning(self.owner, if bytes <= limit { next.min(limit) } else { next });
    }
}

/// After a crash, a file can begin with the last lines of the file before it.
fn lines_after(chunk: &Chunk, after: u64) -> impl Iterator<Item = (u64, &[u8], Line<'_>)> {
    let lines = chunk.lines().into_iter().filter(move |(offset, _)| *offset > after);
    lines.filter_map(|(offset, bytes)| Some((offset, bytes, Line::split(bytes)?)))
}
