//! Writes and reads the zstd streams of the artifact store.

use std::io::{self, Read, Write};

use orc_client::Upload;
use zstd::stream::{read::Decoder, write::Encoder};

const LEVEL: i32 = 3;

/// The output is flushed after each frame, because a frame of zeros fills no buffer and an upload must not fall silent.
pub(super) fn compress(pieces: impl IntoIterator<Item = Vec<u8>>, output: impl Write) -> io::Result<()> {
    let (mut encoder, mut room) = (Encoder::new(output, LEVEL)?, Upload::FRAME_BYTES as usize);
    for piece in pieces {
        let mut rest = piece.as_slice();
        while rest.len() > room {
            encoder.write_all(&rest[..room])?;
            let mut output = encoder.finish()?;
            output.flush()?;
            encoder = Encoder::new(output, LEVEL)?;
            (rest, room) = (&rest[room..], Upload::FRAME_BYTES as usize);
        }
        encoder.write_all(rest)?;
        room -= rest.len();
    }
    encoder.finish()?.flush()
}

pub(crate) fn decompressed<R: Read>(input: R) -> io::Result<impl Read> {
    let mut decoder = Decoder::new(input)?;
    decoder.window_log_max(Upload::WINDOW_LOG_MAX)?;
    Ok(decoder)
}
