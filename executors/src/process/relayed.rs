//! Holds back the output of a container that cannot reach the worker's pipes. Its engine copies the two streams
//! separately, so a value can arrive before the mask that the script has printed to the other stream. All masks are
//! known only when both streams have ended.

use std::io;

use futures::future::join;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt, DuplexStream, copy, duplex};

use super::streams::Stream;
use crate::masks::{Masks, NotMasked, value_at_end, value_in};

const CHUNK_BYTES: usize = 64 * 1024;
const LINE_BYTES_MAX: usize = 64 * 1024;
const HEAD_BYTES_MAX: u64 = if cfg!(test) { 1 << 20 } else { 256 << 20 };
const TAIL_BYTES: usize = 1 << 20;
const GAP: &str = "[lines are missing here: the worker had no room to hold them back]";

/// With `is_protocol`, standard output cannot wait. It is passed on at once, and standard error may add no mask.
pub(super) fn relay(streams: [Stream; 2], masks: &Masks, is_protocol: bool) -> [Stream; 2] {
    let [stdout, stderr] = streams.map(|stream| Scanner { stream, masks: masks.clone(), line: Vec::new() });
    let ((to_stdout, of_stdout), (to_stderr, of_stderr)) = (duplex(CHUNK_BYTES), duplex(CHUNK_BYTES));
    tokio::spawn(async move {
        if is_protocol {
            let (_, stderr) = join(stdout.forward(to_stdout), stderr.hold(false)).await;
            stderr.release(to_stderr).await
        } else {
            let (stdout, stderr) = join(stdout.hold(true), stderr.hold(true)).await;
            join(stdout.release(to_stdout), stderr.release(to_stderr)).await.0
        }
    });
    [Box::new(of_stdout), Box::new(of_stderr)]
}

/// Learns the masks of a stream.
struct Scanner {
    stream: Stream,
    masks: Masks,
    /// The unfinished last line.
    line: Vec<u8>,
}

impl Scanner {
    async fn forward(mut self, mut writer: DuplexStream) -> io::Result<()> {
        while let Some((chunk, _)) = self.read(value_in).await {
            writer.write_all(&chunk).await?;
        }
        Ok(())
    }

    async fn hold(mut self, may_add_masks: bool) -> Held {
        let mut held = Held { head: tempfile::tempfile().ok().map(File::from_std), ..Held::default() };
        while let Some((chunk, has_mask)) = self.read(value_at_end).await {
            if has_mask && !may_add_masks {
                self.masks.refuse(&NotMasked::Unordered);
            }
            held.push(&chunk).await;
        }
        // The reader of the stream stores only the masks that it sees.
        if held.has_gap {
            self.masks.store_all();
        }
        held
    }

    /// Returns the next chunk, and whether it has a new mask.
    async fn read(&mut self, value_of: fn(&str) -> Option<&str>) -> Option<(Vec<u8>, bool)> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match self.stream.read_buf(&mut chunk).await {
            Ok(1..) => self.line.extend_from_slice(&chunk),
            _ if self.line.is_empty() => return None,
            _ => self.line.push(b'\n'),
        }
        let has_mask = self.masks.hide_in_lines(&self.line, value_of);
        let complete = self.line.iter().rposition(|byte| is_line_end(*byte)).map_or(0, |at| at + 1);
        self.line.drain(..complete);
        if self.line.len() > LINE_BYTES_MAX {
            if value_of(&String::from_utf8_lossy(&self.line)).is_some() {
                self.masks.refuse(&NotMasked::Long);
            }
            self.line.drain(..self.line.len() - LINE_BYTES_MAX);
        }
        Some((chunk, has_mask))
    }
}

/// The beginning of a stream in a file without a name, and its end in memory.
#[derive(Default)]
struct Held {
    head: Option<File>,
    head_bytes: u64,
    /// The length of the complete lines in `head`. Half a line at a gap could hold half a secret.
    whole_bytes: u64,
    has_gap: bool,
    tail: Vec<u8>,
}

impl Held {
    async fn push(&mut self, chunk: &[u8]) {
        if self.tail.is_empty()
            && self.head_bytes < HEAD_BYTES_MAX
            && let Some(head) = &mut self.head
            && head.write_all(chunk).await.and(head.flush().await).is_ok()
        {
            if let Some(at) = chunk.iter().rposition(|byte| is_line_end(*byte)) {
                self.whole_bytes = self.head_bytes + at as u64 + 1;
            }
            self.head_bytes += chunk.len() as u64;
            return;
        }
        self.tail.extend_from_slice(chunk);
        if self.tail.len() > 2 * TAIL_BYTES {
            self.tail.drain(..TAIL_BYTES);
            self.has_gap = true;
        }
    }

    async fn release(mut self, mut writer: DuplexStream) -> io::Result<()> {
        if self.has_gap {
            let cut = self.tail.iter().position(|byte| is_line_end(*byte)).unwrap_or(self.tail.len());
            self.tail.splice(..cut, GAP.bytes());
            self.head_bytes = self.whole_bytes;
        }
        if let Some(mut head) = self.head {
            head.rewind().await?;
            copy(&mut head.take(self.head_bytes), &mut writer).await?;
        }
        writer.write_all(&self.tail).await
    }
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;
    use std::time::Duration;

    use super::*;

    /// The engine delivers `early` at once, and a mask on standard output an hour later. Returns what is passed on.
    async fn overtake(early: String, is_protocol: bool) -> String {
        let (masks, (mut engine, late)) = (Masks::default(), duplex(64));
        let [mut stdout, mut stderr] =
            relay([Box::new(late), Box::new(Cursor::new(early))], &masks, is_protocol);
        tokio::spawn(async move {
            for piece in ["other\n::add-ma", "sk::t0ken"] {
                tokio::time::sleep(Duration::from_mins(30)).await;
                engine.write_all(piece.as_bytes()).await.unwrap();
            }
        });
        let (mut passed, mut text) = (char::from(stderr.read_u8().await.unwrap()).to_string(), String::new());
        assert_eq!(*masks.values(), ["t0ken"]);
        stderr.read_to_string(&mut passed).await.unwrap();
        stdout.read_to_string(&mut text).await.unwrap();
        assert_eq!((text.as_str(), masks.refusal().is_some()), ("other\n::add-mask::t0ken", false));
        passed
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_waits_for_its_mask_however_slow_the_engine_is() {
        for is_protocol in [false, true] {
            assert_eq!(overtake("t0ken\n".into(), is_protocol).await, "t0ken\n");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_beyond_the_limit_keeps_whole_lines_at_both_ends() {
        let passed = overtake(format!("first\n{}last", "a t0ken...\n".repeat(400_000)), false).await;
        let mut lines = Vec::from_iter(passed.lines());
        lines.dedup();
        assert_eq!(lines, ["first", "a t0ken...", GAP, "a t0ken...", "last"]);
    }

    #[tokio::test]
    async fn a_protocol_is_passed_on_at_once_and_is_the_only_source_of_masks() {
        let (masks, (mut engine, protocol)) = (Masks::default(), duplex(64));
        let [mut stdout, mut stderr] =
            relay([Box::new(protocol), Box::new(Cursor::new("::add-mask::t0ken\n"))], &masks, true);
        engine.write_all(b"{").await.unwrap();
        assert_eq!(stdout.read_u8().await.unwrap(), b'{');
        drop(engine);
        stderr.read_u8().await.unwrap();
        assert!(masks.refusal().is_some());
    }
}
