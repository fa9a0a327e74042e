//! Walks through one node's part of a log. Each range of offsets comes from a local file if there is one, and
//! otherwise from a stored bundle. A notice takes the place of a range that is lost.

use std::{cmp::Reverse, fs::File, io, sync::Arc};

use orc_api::dropped_log_lines;
use orc_domain::{Artifact, LogPiece, NodeId, State};

use super::{
    LogStore, Owner, TaskLogs,
    chunk::{Chunk, is_frame, is_loss},
    index::LogFile,
    shares::RUN_REASON,
};

/// How often the files of a log may be replaced during one read.
const REPLANS_MAX: u32 = 8;
pub(super) const LOST: &str = "lines were lost here: no copy of them is left";

/// Where the lines of a node can be found.
#[derive(Clone, Copy)]
pub(super) struct Places<'a> {
    pub(super) local: Option<&'a LogStore>,
    pub(super) stored: Option<(&'a TaskLogs, NodeId)>,
}

#[derive(Clone)]
struct Span {
    start: u64,
    end: u64,
    place: Place,
}

#[derive(Clone)]
enum Place {
    File(LogFile),
    Bundle(Arc<Artifact>, LogPiece),
    Notice { at: u64, text: String },
}

impl Span {
    /// A notice takes a single offset, so that it hides no other copy of the lines before it.
    fn notice(end: u64, at: u64, text: String) -> Span {
        Span { start: end.saturating_sub(1), end, place: Place::Notice { at, text } }
    }

    fn is_same(&self, other: &Span) -> bool {
        match (&self.place, &other.place) {
            (Place::File(one), Place::File(two)) => one.is_same(two),
            (Place::Bundle(one, _), Place::Bundle(two, _)) => one.id() == two.id(),
            _ => false,
        }
    }
}

pub(super) struct Spans<'a> {
    places: Places<'a>,
    owner: Owner,
    /// Spans may overlap. The earlier one in this list is preferred.
    spans: Vec<Span>,
    replans: u32,
}

impl<'a> Spans<'a> {
    pub(super) async fn of(places: Places<'a>, owner: Owner) -> io::Result<Spans<'a>> {
        let files = places.local.map(|store| store.index.lock().files(owner)).unwrap_or_default();
        let of_file = |file: &LogFile| Span { start: file.start, end: file.end(), place: Place::File(*file) };
        let mut spans: Vec<Span> =
            files.iter().filter(|file| file.length > 0 || file.is_block()).map(of_file).collect();
        if let Some(first) = files.first().filter(|file| file.lines_before > 0) {
            spans.push(Span::notice(first.start, 0, dropped_log_lines(first.lines_before, RUN_REASON)));
        }
        if let Some((logs, node)) = places.stored {
            let stored = logs.cluster.inspect(move |state| stored_spans(state, node, owner));
            spans.extend(stored.await.map_err(io::Error::other)?);
        }
        Ok(Spans { places, owner, spans, replans: 0 })
    }

    pub(super) fn end(&self) -> u64 {
        self.spans.iter().map(|span| span.end).max().unwrap_or(0)
    }

    /// Returns the next lines after an offset, or before it. The chunk may extend to the other side too.
    pub(super) async fn next(&mut self, offset: u64, is_backwards: bool) -> io::Result<Option<Chunk>> {
        while let Some(place) = self.nearest(offset, is_backwards) {
            let span = self.spans[place].clone();
            match self.load(&span, offset, is_backwards).await {
                Err(error) if is_loss(&error) => self.replace(place).await?,
                loaded => return loaded.map(Some),
            }
        }
        Ok(None)
    }

    fn nearest(&self, offset: u64, is_backwards: bool) -> Option<usize> {
        let spans = self.spans.iter().enumerate();
        let nearest = match is_backwards {
            true => spans
                .filter(|(_, span)| span.start < offset)
                .min_by_key(|(_, span)| Reverse(span.end.min(offset))),
            false => {
                spans.filter(|(_, span)| span.end > offset).min_by_key(|(_, span)| span.start.max(offset))
            }
        };
        nearest.map(|(place, _)| place)
    }

    async fn load(&self, span: &Span, offset: u64, is_backwards: bool) -> io::Result<Chunk> {
        let Span { start, end, .. } = *span;
        let bytes = match &span.place {
            Place::File(file) => {
                let store = self.places.local.expect("a file has a store");
                let (path, file) = (file.path(&store.folder, self.owner), *file);
                let read = move || match is_backwards {
                    true => Chunk::before(&File::open(path)?, &file, offset),
                    false => Chunk::after(&File::open(path)?, &file, offset),
                };
                return orc_runtime::reading(read).await.map_err(io::Error::other)?;
            }
            Place::Bundle(file, piece) => {
                let (logs, _) = self.places.stored.expect("a bundle has a store");
                let read = logs.artifacts.read_logs(file, piece.position..piece.position + piece.bytes).await;
                let bytes = read.map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
                if is_frame(&bytes) {
                    let unpack = move || Chunk::of_frame(start, end, bytes);
                    return orc_runtime::reading(unpack).await.map_err(io::Error::other)?;
                }
                bytes
            }
            Place::Notice { at, text } => {
                let fields = format!(r#""to":{end},"dropped":0,"at":{at},"attempt":0,"stream":"system""#);
                format!("{{{fields},\"text\":\"{text}\"}}\n").into_bytes()
            }
        };
        Ok(Chunk::plain(start, end, bytes))
    }

    /// Handles a span whose file is gone. Unless the file was rewritten or merged meanwhile, it is lost.
    async fn replace(&mut self, place: usize) -> io::Result<()> {
        let end = self.end();
        let (gone, mut now) = (self.spans.remove(place), Spans::of(self.places, self.owner).await?.spans);
        if now.iter().any(|span| span.is_same(&gone)) {
            let at = if let Place::Bundle(file, _) = &gone.place { file.at.0 } else { 0 };
            self.spans.push(Span::notice(gone.end, at, LOST.to_owned()));
        } else if self.replans < REPLANS_MAX {
            // Newer files would be compressed too before the read reaches them.
            now.retain(|span| span.start < end);
            (self.spans, self.replans) = (now, self.replans + 1);
        } else {
            return Err(io::Error::other("the log changes faster than it can be read"));
        }
        Ok(())
    }
}

fn stored_spans(state: &State, node: NodeId, owner: Owner) -> Vec<Span> {
    let mut spans = Vec::new();
    for (file, bundle) in state.log_bundles().filter(|(_, bundle)| bundle.source.node == node) {
        spans.extend(bundle.pieces_of(owner.id()).filter_map(|piece| {
            let place = Place::Bundle(state.artifacts.share(&file.id())?, *piece);
            Some(Span { start: piece.start, end: piece.end, place })
        }));
    }
    // A block wins over the pieces inside it, such as the notice about a damaged local copy.
    spans.sort_by_key(|span| (span.start, Reverse(span.end)));
    spans
}
