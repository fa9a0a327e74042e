//! Reads a stream on a second thread, so that an archive is decompressed while its files are written.

use std::io::{self, Cursor, Read};
use std::sync::mpsc::{Receiver, sync_channel};

use super::{PIECE_BYTES, QUEUED_PIECES_MAX};

pub(super) struct Queued {
    pieces: Receiver<io::Result<Vec<u8>>>,
    piece: Cursor<Vec<u8>>,
}

/// `consume` receives the bytes of `input`, and then its error. Reading stops when `consume` returns.
pub(super) fn read_ahead<T>(
    mut input: impl Read + Send,
    consume: impl FnOnce(&mut Queued) -> io::Result<T>,
) -> io::Result<T> {
    let (sender, pieces) = sync_channel(QUEUED_PIECES_MAX);
    let read = move || loop {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let filled = input.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece);
        let is_wanted = !piece.is_empty() && sender.send(Ok(piece)).is_ok();
        match filled {
            Ok(_) if is_wanted => {}
            Ok(_) => break,
            Err(error) => {
                sender.send(Err(error)).ok();
                break;
            }
        }
    };
    std::thread::scope(|scope| {
        std::thread::Builder::new().spawn_scoped(scope, read)?;
        consume(&mut Queued { pieces, piece: Cursor::default() })
    })
}

impl Read for Queued {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64
            && let Ok(piece) = self.pieces.recv()
        {
            self.piece = Cursor::new(piece?);
        }
        self.piece.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_arrives_after_all_earlier_bytes() {
        for length in [0, 1, PIECE_BYTES, 9 * PIECE_BYTES + 1] {
            let (sent, mut received) = (vec![7; length], Vec::new());
            let broken = sent.as_slice().chain(crate::files::decompressed(&b"not zstd"[..]).unwrap());
            assert!(read_ahead(broken, |input| input.read_to_end(&mut received)).is_err());
            assert!(received == sent, "{length}");
        }
    }

    #[test]
    fn reading_stops_soon_after_the_consumer() {
        let mut large = io::repeat(0).take(100 << 20);
        read_ahead(&mut large, |input| input.read_exact(&mut [0])).unwrap();
        assert!(large.limit() > 98 << 20);
    }
}
