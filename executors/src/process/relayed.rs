//! Holds back the output of a container that cannot reach the worker's pipes. Its engine copies the two streams
//! separately, so a value can arrive before the mask that the script has printed to the other stream. A mask is
//! therefore accepted only while no output has been passed on.

use std::time::Duration;

use futures::future::{join, try_join};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::streams::Stream;
use crate::masks::{Masks, NotMasked, value_at_end};

/// Lets a refusal end the log before the value. It must stay well below the time for which a reader waits after the
/// program has exited.
const DELAY: Duration = Duration::from_millis(250);
const CHUNK_BYTES: usize = 16 * 1024;
const CHUNKS_MAX: usize = 64;
const LINE_BYTES_MAX: usize = 64 * 1024;
const HELD_BYTES_MAX: usize = 16 << 20;

struct Relay {
    stream: Stream,
    masks: Masks,
    /// The unfinished last line.
    line: Vec<u8>,
    held: Vec<u8>,
}

/// With `is_held`, both streams are passed on only when both have ended, or one exceeds [`HELD_BYTES_MAX`].
pub(super) fn relay(streams: [Stream; 2], masks: &Masks, is_held: bool) -> [Stream; 2] {
    let [mut stdout, mut stderr] =
        streams.map(|stream| Relay { stream, masks: masks.clone(), line: Vec::new(), held: Vec::new() });
    let ((to_stdout, of_stdout), (to_stderr, of_stderr)) = (duplex(CHUNK_BYTES), duplex(CHUNK_BYTES));
    tokio::spawn(async move {
        if is_held {
            try_join(stdout.hold(), stderr.hold()).await.ok();
        }
        join(stdout.pass_on(to_stdout), stderr.pass_on(to_stderr)).await;
    });
    [Box::new(of_stdout), Box::new(of_stderr)]
}

impl Relay {
    /// Reads the whole stream, and fails if it is too long.
    async fn hold(&mut self) -> Result<(), ()> {
        while self.read().await.is_some() {
            if self.held.len() > HELD_BYTES_MAX {
                return Err(());
            }
        }
        Ok(())
    }

    async fn pass_on(mut self, mut writer: DuplexStream) {
        let (sender, mut receiver) = mpsc::channel(CHUNKS_MAX);
        let scan = async move {
            while sender.send((Instant::now() + DELAY, std::mem::take(&mut self.held))).await.is_ok()
                && let Some(has_mask) = self.read().await
            {
                if has_mask {
                    self.masks.refuse(&NotMasked::Unordered);
                }
            }
        };
        let write = async move {
            while let Some((due_at, chunk)) = receiver.recv().await {
                sleep_until(due_at).await;
                if writer.write_all(&chunk).await.is_err() {
                    break;
                }
            }
        };
        join(scan, write).await;
    }

    /// Adds a chunk to `held`, and learns its masks. Returns whether one was new, or `None` after the last line.
    async fn read(&mut self) -> Option<bool> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match self.stream.read_buf(&mut chunk).await {
            Ok(1..) => self.line.extend_from_slice(&chunk),
            _ if self.line.is_empty() => return None,
            _ => self.line.push(b'\n'),
        }
        self.held.append(&mut chunk);
        let has_mask = self.masks.hide_in_lines(&self.line, value_at_end);
        let complete =
            self.line.iter().rposition(|byte| matches!(*byte, b'\n' | b'\r')).map_or(0, |at| at + 1);
        self.line.drain(..complete.max(self.line.len().saturating_sub(LINE_BYTES_MAX)));
        Some(has_mask)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The engine delivers `early` at once, and a mask on the other stream after `lag`. Returns the values that are
    /// known when the first byte is passed on, and whether the mask is refused.
    async fn overtake(early: Vec<u8>, lag: Duration, is_held: bool) -> (Vec<String>, bool) {
        let (masks, (mut engine, late)) = (Masks::default(), duplex(64));
        let [mut stdout, mut stderr] =
            relay([Box::new(late), Box::new(std::io::Cursor::new(early.clone()))], &masks, is_held);
        tokio::spawn(async move {
            for piece in ["other\n::add-ma", "sk::t0ken"] {
                tokio::time::sleep(lag / 2).await;
                engine.write_all(piece.as_bytes()).await.unwrap();
            }
        });
        let (mut passed, mut text) = (vec![stderr.read_u8().await.unwrap()], String::new());
        let known = masks.values().clone();
        stderr.read_to_end(&mut passed).await.unwrap();
        stdout.read_to_string(&mut text).await.unwrap();
        assert!(passed == early, "the early stream has changed");
        assert_eq!(text, "other\n::add-mask::t0ken");
        (known, masks.refusal().is_some())
    }

    #[tokio::test(start_paused = true)]
    async fn a_held_value_waits_for_its_mask_however_slow_the_engine_is() {
        assert_eq!(overtake("t0ken\n".into(), DELAY * 1000, true).await, (vec!["t0ken".to_owned()], false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_mask_is_refused_if_output_is_passed_on() {
        assert_eq!(overtake("t0ken\n".into(), DELAY / 2, false).await, (vec!["t0ken".to_owned()], true));
        assert!(overtake(vec![b'\n'; HELD_BYTES_MAX + 1], DELAY / 2, true).await.1);
    }
}
