//! Holds back the output of a container that cannot reach the worker's pipes. Its engine copies the two streams
//! separately, so a value can arrive before the mask that the script has printed to the other stream.

use std::time::Duration;

use orc_client::TaskCtx;
use orc_client::wire::LogStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::masks::{Masks, value_at_end};

/// Must stay well below the time for which a reader waits after the program has exited.
const DELAY: Duration = Duration::from_millis(250);
const CHUNK_BYTES: usize = 16 * 1024;
const CHUNKS_MAX: usize = 64;
const LINE_BYTES_MAX: usize = 64 * 1024;
const WARNING: &str = "Warning: the engine relays the two streams of this container in no fixed order: print each \
                       mask to both, or set `mergeStreams: true`";

/// Learns the masks in a stream at once, and passes its bytes on after [`DELAY`].
pub(super) fn delayed(
    mut stream: impl AsyncRead + Send + Unpin + 'static,
    masks: Masks,
    ctx: TaskCtx,
) -> DuplexStream {
    let (mut writer, reader) = duplex(CHUNK_BYTES);
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let scan = async move {
        let (mut chunk, mut line) = (vec![0; CHUNK_BYTES], Vec::<u8>::new());
        let mut warning = Some(WARNING);
        while let Ok(count @ 1..) = stream.read(&mut chunk).await {
            line.extend_from_slice(&chunk[..count]);
            if masks.hide_in_lines(&line, value_at_end)
                && let Some(warning) = warning.take()
            {
                ctx.log_to(&LogStream::System, warning);
            }
            let complete =
                line.iter().rposition(|byte| matches!(*byte, b'\n' | b'\r')).map_or(0, |at| at + 1);
            line.drain(..complete.max(line.len().saturating_sub(LINE_BYTES_MAX)));
            if sender.send((Instant::now() + DELAY, chunk[..count].to_vec())).await.is_err() {
                break;
            }
        }
    };
    let pass_on = async move {
        while let Some((due_at, chunk)) = receiver.recv().await {
            sleep_until(due_at).await;
            if writer.write_all(&chunk).await.is_err() {
                break;
            }
        }
    };
    tokio::spawn(futures::future::join(scan, pass_on));
    reader
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_mask_that_the_engine_delivers_late_is_known_before_its_value() {
        let (masks, (mut stdout, first), (mut stderr, second)) = (Masks::default(), duplex(64), duplex(64));
        let (ctx, _stop) = crate::tests::context();
        let [_first, mut second] = [first, second].map(|stream| delayed(stream, masks.clone(), ctx.clone()));
        stderr.write_all(b"t0ken\n").await.unwrap();
        drop(stderr);
        tokio::spawn(async move {
            for piece in ["other\n::add-ma", "sk::t0ken\n"] {
                tokio::time::sleep(DELAY / 4).await;
                stdout.write_all(piece.as_bytes()).await.unwrap();
            }
        });
        let mut text = String::new();
        second.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "t0ken\n");
        assert_eq!(*masks.values(), ["t0ken"]);
        assert_eq!(ctx.logged()[0].text, WARNING);
    }
}
