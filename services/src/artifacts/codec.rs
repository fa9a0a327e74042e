//! Compresses, decompresses and hashes content in steps of bounded time and memory. All steps block.

use std::{
    io::{self, Write},
    mem,
};

use bytes::{Buf, Bytes, BytesMut};
use orc_api::FileEncoding;
use orc_domain::{FrameStart, ZstdStream};
use zstd::stream::{
    raw::{self, DParameter, Operation},
    write::Encoder,
};

use super::{disk::BLOCK, hash::Sha256};

const LEVEL: i32 = 3;
/// One step decompresses about this much, so an upload exceeds its limit by no more before it is refused.
const STEP_BYTES: u64 = 2 << 20;
/// The bytes that a stream may spend on headers, beside 1/64 of its content. Limits count the content, so they
/// would not stop an endless stream of empty frames.
const OVERHEAD_MAX: u64 = 1024;

/// Turns the body of an upload into the content of its blob, and measures both.
#[derive(Default)]
pub(super) struct Transcoder {
    mode: Mode,
    plain: Measured,
    stored: Measured,
    frames: Vec<FrameStart>,
    /// The next bytes of the blob.
    pub(super) output: BytesMut,
}

#[derive(Default)]
enum Mode {
    /// The body and the blob are plain.
    #[default]
    Copy,
    /// The body is plain. There is no encoder between two frames.
    Compress(Option<Encoder<'static, Vec<u8>>>),
    /// The body is compressed, and is decompressed only to measure it.
    Inspect(Decoder),
}

#[derive(Default)]
struct Measured {
    hash: Sha256,
    bytes: u64,
}

impl Measured {
    fn add(&mut self, piece: &[u8]) {
        self.hash.update(piece);
        self.bytes += piece.len() as u64;
    }
}

impl Transcoder {
    /// Makes a compressed blob from a body with this encoding.
    pub(super) fn compressed(encoding: Option<FileEncoding>) -> io::Result<Self> {
        let mode = if encoding.is_some() { Mode::Inspect(Decoder::new()?) } else { Mode::Compress(None) };
        Ok(Transcoder { mode, ..Transcoder::default() })
    }

    pub(super) fn has_compressed_input(&self) -> bool {
        matches!(self.mode, Mode::Inspect(_))
    }

    pub(super) fn needs_input(&self) -> bool {
        !matches!(&self.mode, Mode::Inspect(decoder) if !decoder.needs_input())
    }

    /// Takes the next piece of the body if input is needed. An empty piece ends the body.
    pub(super) fn step(&mut self, piece: Option<Bytes>) -> io::Result<()> {
        let (is_end, piece) = (piece.as_ref().is_some_and(Bytes::is_empty), piece.unwrap_or_default());
        let Transcoder { mode, plain, stored, frames, output } = self;
        match mode {
            Mode::Copy => {
                plain.add(&piece);
                output.extend_from_slice(&piece);
            }
            Mode::Compress(None) if is_end && plain.bytes > 0 => {}
            Mode::Compress(slot) => {
                let mut encoder = slot.take().map_or_else(|| Encoder::new(Vec::new(), LEVEL), Ok)?;
                encoder.write_all(&piece)?;
                plain.add(&piece);
                let is_full = is_frame_full(frames, plain.bytes);
                let written = if is_full || is_end {
                    encoder.finish()?
                } else {
                    mem::take(slot.insert(encoder).get_mut())
                };
                stored.add(&written);
                output.extend_from_slice(&written);
                frames.extend(is_full.then_some(FrameStart { plain: plain.bytes, stored: stored.bytes }));
            }
            Mode::Inspect(decoder) if is_end && !decoder.is_after_frame => {
                return Err(io::Error::other("it ends within a frame"));
            }
            Mode::Inspect(decoder) => {
                stored.add(&piece);
                output.extend_from_slice(&piece);
                if decoder.needs_input() {
                    decoder.input = piece;
                }
                inspect(decoder, plain, stored.bytes, frames)?;
            }
        }
        Ok(())
    }

    pub(super) fn plain_bytes(&self) -> u64 {
        self.plain.bytes
    }

    /// Returns the hash of the plain content, and the stream if the blob is compressed.
    pub(super) fn finish(self) -> ([u8; 32], Option<ZstdStream>) {
        let Transcoder { mode, plain, stored, frames, .. } = self;
        let stream = ZstdStream { sha256: stored.hash.finish(), bytes: stored.bytes, frames };
        (plain.hash.finish(), (!matches!(mode, Mode::Copy)).then_some(stream))
    }
}

fn inspect(
    decoder: &mut Decoder,
    plain: &mut Measured,
    received: u64,
    frames: &mut Vec<FrameStart>,
) -> io::Result<()> {
    let (mut buffer, pause_at) = (vec![0; BLOCK], plain.bytes + STEP_BYTES);
    while !decoder.needs_input() && plain.bytes < pause_at {
        let length = decoder.decode(&mut buffer)?;
        plain.add(&buffer[..length]);
        let stored = received - decoder.input.len() as u64;
        // Within a frame, the decoder may have read input that has given no output yet.
        let overhead_max = if decoder.is_after_frame { OVERHEAD_MAX } else { BLOCK as u64 };
        if stored > plain.bytes + plain.bytes / 64 + overhead_max {
            return Err(io::Error::other("it is much longer than its content"));
        }
        if decoder.is_after_frame && is_frame_full(frames, plain.bytes) {
            frames.push(FrameStart { plain: plain.bytes, stored });
        }
    }
    Ok(())
}

fn is_frame_full(frames: &[FrameStart], plain: u64) -> bool {
    plain - frames.last().map_or(0, |frame| frame.plain) >= FileEncoding::FRAME_BYTES
}

/// Decompresses a sequence of frames.
pub(super) struct Decoder {
    context: raw::Decoder<'static>,
    pub(super) input: Bytes,
    may_have_output: bool,
    is_after_frame: bool,
}

impl Decoder {
    pub(super) fn new() -> io::Result<Self> {
        let mut context = raw::Decoder::new()?;
        context.set_parameter(DParameter::WindowLogMax(FileEncoding::WINDOW_LOG_MAX))?;
        Ok(Decoder { context, input: Bytes::new(), may_have_output: false, is_after_frame: false })
    }

    pub(super) fn needs_input(&self) -> bool {
        self.input.is_empty() && !self.may_have_output
    }

    /// Returns the number of bytes written, which may be 0. It stops at the end of each frame.
    pub(super) fn decode(&mut self, output: &mut [u8]) -> io::Result<usize> {
        let status = self.context.run_on_buffers(&self.input, output)?;
        self.input.advance(status.bytes_read);
        self.is_after_frame = status.remaining == 0;
        self.may_have_output = status.bytes_written == output.len() && !self.is_after_frame;
        Ok(status.bytes_written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transcode(encoding: Option<FileEncoding>, body: &[u8], piece_bytes: usize) -> io::Result<Transcoder> {
        let mut transcoder = Transcoder::compressed(encoding)?;
        for piece in body.chunks(piece_bytes).map(Bytes::copy_from_slice).chain([Bytes::new()]) {
            let mut piece = Some(piece);
            while piece.is_some() || !transcoder.needs_input() {
                let before = transcoder.plain_bytes();
                transcoder.step(piece.take())?;
                assert!(transcoder.plain_bytes() - before <= STEP_BYTES + BLOCK as u64);
            }
        }
        Ok(transcoder)
    }

    #[test]
    fn a_stream_measures_the_same_whether_the_node_or_the_worker_compresses_it() {
        let frame = FileEncoding::FRAME_BYTES as usize;
        let text = "seven b".repeat(frame / 6);
        for (length, piece_bytes) in [(0, 1), (1, 1), (BLOCK, 3), (frame, 100), (frame + 5, BLOCK)] {
            let content = &text.as_bytes()[..length];
            let by_node = transcode(None, content, BLOCK).unwrap();
            let blob = by_node.output.clone();
            let by_worker = transcode(Some(FileEncoding::Zstd), &blob, piece_bytes).unwrap();
            assert_eq!((by_worker.plain_bytes(), &by_worker.output), (length as u64, &blob));
            let (hash, stream) = by_node.finish();
            assert_eq!(hash[..], <sha2::Sha256 as sha2::Digest>::digest(content)[..]);
            assert_eq!(by_worker.finish(), (hash, stream.clone()));
            assert_eq!(stream.unwrap().frames.len(), length / frame);
        }
    }

    #[test]
    fn broken_padded_and_memory_hungry_streams_are_refused() {
        let [empty, whole] = ["", "content"].map(|text| zstd::encode_all(text.as_bytes(), LEVEL).unwrap());
        let mut wide = Encoder::new(Vec::new(), LEVEL).unwrap();
        wide.window_log(FileEncoding::WINDOW_LOG_MAX + 1).unwrap();
        wide.write_all(b"content").unwrap();
        for (body, reason) in [
            (Vec::new(), "ends within"),
            (whole[..whole.len() - 1].to_vec(), "ends within"),
            ([whole, b"and other bytes".to_vec()].concat(), "Unknown frame"),
            (empty.repeat(200), "much longer"),
            (wide.finish().unwrap(), "too much memory"),
        ] {
            let error = transcode(Some(FileEncoding::Zstd), &body, BLOCK).map(drop).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
