//! Compares two trees in the worker's own repository.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use orc_client::wire::ChangedFile;

use super::repository::{output_head, path_of};
use crate::checkout::git;
use crate::files::until_dropped;

/// Git takes a file for binary if this many bytes at its beginning have a zero.
const PROBE_BYTES: u64 = 8000;
const RENAMES: &[&str] = &["--find-renames", "-l1000"];

pub(super) struct Diff<'a> {
    pub(super) own: &'a Path,
    pub(super) base: &'a str,
    pub(super) tree: &'a str,
}

pub(super) struct Entry {
    /// Git's letter, such as `A` for an added file.
    pub(super) status: u8,
    pub(super) path: PathBuf,
    /// The earlier path of a renamed file.
    from: Option<PathBuf>,
    old_id: String,
    new_id: String,
    new_mode: String,
}

impl Entry {
    /// The path, and a text that identifies its new mode and content.
    pub(super) fn version(&self) -> (String, String) {
        (self.path.to_string_lossy().into_owned(), format!("{} {}", self.new_mode, self.new_id))
    }

    pub(super) fn is_submodule(&self) -> bool {
        self.new_mode == "160000"
    }
}

/// How many bytes a change adds at least.
#[derive(Default)]
pub(super) struct Growth {
    pub(super) bytes: u64,
    pub(super) text_bytes: u64,
}

impl Diff<'_> {
    /// Lists both paths of a rename, and reads no content.
    pub(super) async fn paths(&self) -> io::Result<Vec<Entry>> {
        self.entries(&["--no-renames"]).await
    }

    /// Needs only the sizes of `paths`. A diff takes many times as much memory as its files.
    pub(super) async fn growth(&self, paths: &[Entry]) -> io::Result<Growth> {
        let ids = Vec::from_iter(paths.iter().map(|entry| format!("{}\n{}\n", entry.old_id, entry.new_id)));
        let command = git::command(self.own, &["cat-file", "--batch-check=%(objectsize)"]);
        let sizes = git::feed(command, ids.concat().as_bytes()).await?;
        // The line of an absent file or a submodule is no number.
        let sizes: Vec<u64> =
            String::from_utf8_lossy(&sizes).lines().map(|line| line.parse().unwrap_or(0)).collect();
        let (mut growth, mut deleted_bytes) = (Growth::default(), 0);
        for (entry, [old, new]) in paths.iter().zip(sizes.as_chunks::<2>().0) {
            if entry.status == b'D' {
                deleted_bytes += *old;
            } else if new > old {
                growth.bytes += new - old;
                growth.text_bytes += if is_text(&self.own.join(&entry.path))? { new - old } else { 0 };
            }
        }
        // A deleted file may have been renamed.
        Ok(Growth {
            bytes: growth.bytes.saturating_sub(deleted_bytes),
            text_bytes: growth.text_bytes.saturating_sub(deleted_bytes),
        })
    }

    /// Finds a new or binary file with more than `lines_max` lines. Git does not compare a file that has only moved.
    pub(super) async fn find_long(&self, paths: &[Entry], lines_max: u64) -> io::Result<Option<PathBuf>> {
        let deleted: BTreeSet<&str> =
            paths.iter().filter(|entry| entry.status == b'D').map(|entry| entry.old_id.as_str()).collect();
        for entry in paths {
            if entry.status == b'D' || entry.new_id == entry.old_id {
                continue;
            }
            let (copy, is_new) = (self.own.join(&entry.path), entry.status == b'A');
            let is_large = fs::symlink_metadata(&copy)?.len() > lines_max;
            if !is_large
                || (is_new && deleted.contains(entry.new_id.as_str()))
                || (!is_new && is_text(&copy)?)
            {
                continue;
            }
            if until_dropped(move |_| has_more_lines(&copy, lines_max)).await? {
                return Ok(Some(entry.path.clone()));
            }
        }
        Ok(None)
    }

    /// Lists the files, and makes later patches show those as text that were text in the base.
    pub(super) async fn files(&self) -> io::Result<Vec<ChangedFile>> {
        let (entries, mut counts) = (self.entries(RENAMES).await?, self.line_counts().await?);
        let mut rules: Vec<u8> = Vec::new();
        for (entry, count) in entries.iter().zip(&counts) {
            if count.is_none() && matches!(entry.status, b'M' | b'R') && self.was_text(entry).await? {
                rules.extend(entry.from.iter().chain([&entry.path]).flat_map(|path| text_rule(path)));
            }
        }
        if !rules.is_empty() {
            let attributes = self.own.join(".git/info/attributes");
            fs::write(&attributes, [fs::read(&attributes)?, rules].concat())?;
            counts = self.line_counts().await?;
        }
        let mut files = Vec::new();
        for (entry, count) in entries.iter().zip(counts) {
            let status = match entry.status {
                b'A' | b'R' => "added",
                b'D' => "deleted",
                _ => "modified",
            };
            let mut file = changed_file(&entry.path, status, count);
            if let Some(from) = &entry.from {
                // A workflow that tests the paths of a change must find the earlier path too.
                files.push(changed_file(from, "deleted", count.and(Some((0, 0)))));
                file.from = Some(from.to_string_lossy().into_owned());
            }
            files.push(file);
        }
        files.sort_by(|left, right| left.path.cmp(&right.path));
        Ok(files)
    }

    /// Reads at most one byte more than `bytes_max`.
    pub(super) async fn patch(&self, form: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        output_head(self.command(RENAMES, &["--patch", form, "--full-index"]), bytes_max).await
    }

    async fn entries(&self, renames: &[&str]) -> io::Result<Vec<Entry>> {
        let output = git::output(self.command(renames, &["-z", "--raw"])).await?;
        let (mut fields, mut entries) = (git::entries(&output), Vec::new());
        while let Some(header) = fields.next() {
            let header = String::from_utf8_lossy(header);
            let mut words = header.split(' ').skip(1);
            let [new_mode, old_id, new_id, status] =
                [(); 4].map(|()| words.next().unwrap_or_default().to_owned());
            let status = status.bytes().next().unwrap_or_default();
            let from = if status == b'R' { fields.next().map(path_of) } else { None };
            let path = path_of(fields.next().unwrap_or_default());
            entries.push(Entry { status, path, from, old_id, new_id, new_mode });
        }
        Ok(entries)
    }

    /// The added and the removed lines of each entry. A binary file has none.
    async fn line_counts(&self) -> io::Result<Vec<Option<(u64, u64)>>> {
        let output = git::output(self.command(RENAMES, &["-z", "--numstat"])).await?;
        let (mut fields, mut counts) = (git::entries(&output), Vec::new());
        while let Some(field) = fields.next() {
            let field = String::from_utf8_lossy(field);
            let mut words = field.splitn(3, '\t');
            let [added, removed, path] = [(); 3].map(|()| words.next().unwrap_or_default());
            counts.push(added.parse::<u64>().ok().zip(removed.parse::<u64>().ok()));
            if path.is_empty() {
                // The two paths of a rename follow.
                fields.nth(1);
            }
        }
        Ok(counts)
    }

    async fn was_text(&self, entry: &Entry) -> io::Result<bool> {
        let command = git::command(self.own, &["cat-file", "blob", &entry.old_id]);
        let head = output_head(command, PROBE_BYTES - 1).await?;
        Ok(!head.is_empty() && !head.contains(&0))
    }

    fn command(&self, renames: &[&str], form: &[&str]) -> tokio::process::Command {
        git::command(
            self.own,
            &[&["diff-tree", "-r"][..], renames, form, &[self.base, self.tree][..]].concat(),
        )
    }
}

fn is_text(path: &Path) -> io::Result<bool> {
    let mut head = Vec::new();
    if fs::symlink_metadata(path)?.is_file() {
        File::open(path)?.take(PROBE_BYTES).read_to_end(&mut head)?;
    }
    Ok(!head.contains(&0))
}

fn has_more_lines(path: &Path, lines_max: u64) -> io::Result<bool> {
    let mut file = BufReader::new(File::open(path)?);
    for _ in 0..lines_max {
        if file.skip_until(b'\n')? == 0 {
            return Ok(false);
        }
    }
    Ok(!file.fill_buf()?.is_empty())
}

/// A line of an attributes file. Its pattern is a glob inside a string of C, so a wildcard is escaped twice.
fn text_rule(path: &Path) -> Vec<u8> {
    let mut rule = b"\"/".to_vec();
    for &byte in path.as_os_str().as_bytes() {
        match byte {
            b'*' | b'?' | b'[' => rule.extend([b'\\', b'\\', byte]),
            b'\\' => rule.extend([byte; 4]),
            b'"' | 0..=31 => rule.extend(format!("\\{byte:03o}").into_bytes()),
            _ => rule.push(byte),
        }
    }
    rule.extend(b"\" diff\n");
    rule
}

fn changed_file(path: &Path, status: &str, count: Option<(u64, u64)>) -> ChangedFile {
    let mut file = ChangedFile::default();
    (file.path, file.status) = (path.to_string_lossy().into_owned(), status.to_owned());
    (file.additions, file.deletions) = count.unwrap_or_default();
    file.binary = count.is_none();
    file
}
