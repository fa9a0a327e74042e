//! Makes the readers of a program's two streams take turns. A chunk is logged only when the masks are known that the
//! program had printed to its other stream before.

use std::future::poll_fn;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::pin::Pin;
use std::task::Poll;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::watch;

const CHUNK_BYTES_MIN: usize = 16 * 1024;

/// The place of one reader. Dropping it releases the other reader.
pub(super) struct Turn {
    /// The index of this reader's stream.
    side: usize,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    pipes: [Option<OwnedFd>; 2],
    /// The sides that hold a chunk, in the order of their reads.
    holders: Vec<usize>,
    /// Whether the masks in the chunk of each side are known.
    is_scanned: [bool; 2],
}

impl State {
    fn unread_bytes(&self, side: usize) -> usize {
        let count = self.pipes[side].as_ref().and_then(|pipe| rustix::io::ioctl_fionread(pipe).ok());
        count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0)
    }

    fn may_log(&self, side: usize) -> bool {
        match self.holders[..] {
            [first, second] => first == side && self.is_scanned[second],
            _ => self.unread_bytes(1 - side) == 0,
        }
    }
}

impl Turn {
    /// For a reader that never waits.
    pub(super) fn alone() -> Self {
        Self { side: 0, state: watch::Sender::new(State::default()) }
    }

    pub(super) fn pair(pipes: [BorrowedFd<'_>; 2]) -> [Self; 2] {
        let pipes = pipes.map(|pipe| pipe.try_clone_to_owned().ok());
        let state = watch::Sender::new(State { pipes, ..State::default() });
        [0, 1].map(|side| Self { side, state: state.clone() })
    }

    /// Reads all that the pipe holds, and returns the number of bytes. An error counts as the end of the pipe.
    pub(super) async fn read(&self, stream: &mut (impl AsyncRead + Unpin), chunk: &mut Vec<u8>) -> usize {
        poll_fn(|context| {
            let mut polled = Poll::Pending;
            self.state.send_if_modified(|state| {
                chunk.resize(state.unread_bytes(self.side).max(CHUNK_BYTES_MIN), 0);
                let mut buffer = ReadBuf::new(chunk.as_mut_slice());
                if Pin::new(&mut *stream).poll_read(context, &mut buffer).is_ready() {
                    polled = Poll::Ready(buffer.filled().len());
                    state.holders.push(self.side);
                    state.is_scanned[self.side] = false;
                }
                polled.is_ready()
            });
            polled
        })
        .await
    }

    /// Reports that the masks in the chunk are known, and waits until the chunk may be logged.
    pub(super) async fn wait(&self) {
        self.state.send_modify(|state| state.is_scanned[self.side] = true);
        let mut changes = self.state.subscribe();
        while !changes.borrow_and_update().may_log(self.side) {
            changes.changed().await.ok();
        }
    }

    /// Reports that the chunk is logged.
    pub(super) fn pass(&self) {
        self.state.send_modify(|state| state.holders.retain(|side| *side != self.side));
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.state.send_modify(|state| state.pipes[self.side] = None);
        self.pass();
    }
}
