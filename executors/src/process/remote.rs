//! Supervises a program that `pod/launcher.c` runs in another container of the worker's pod.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use orc_client::{TaskCtx, TaskError};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, duplex};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::order::Turn;
use super::{Finished, Program, finish, log_kill, stop_requested, streams};

/// This bit in the length of a frame marks the exit code.
const LAST_FRAME: u32 = 1 << 31;
const BUFFER_BYTES: usize = 64 * 1024;
/// How long the launcher may take to kill a program's processes.
const KILL_WITHIN: Duration = Duration::from_secs(10);
/// The exit code of a process that SIGKILL has ended.
pub(crate) const KILLED: u8 = 137;

/// How a program in another container has ended.
pub(crate) enum RemoteEnd {
    Exited,
    Stopped(TaskError),
    /// The connection has ended without an exit code.
    Vanished,
}

/// `session` has received its request. If the future is dropped, the launcher kills the program.
pub(crate) async fn supervise_remote(
    mut session: UnixStream,
    mut program: Program,
    ctx: &TaskCtx,
) -> (Finished, RemoteEnd) {
    program.relays_streams = true;
    let ((answers, mut orders), (to_frames, frames)) = (session.split(), duplex(BUFFER_BYTES));
    let sources: [streams::Stream; 2] = [Box::new(frames), Box::new(tokio::io::empty())];
    let readers = streams::read_from(sources, [Turn::alone(), Turn::alone()], &program, ctx);
    let mut exit = Box::pin(relay_until_exit(answers, to_frames));
    let watch = async {
        let error = tokio::select! {
            biased;
            code = &mut exit => return (code, code.map_or(RemoteEnd::Vanished, |_| RemoteEnd::Exited)),
            error = stop_requested(ctx, program.timeout) => error,
        };
        orders.write_all(b"t").await.ok();
        if let Ok(code) = timeout(ctx.grace(), &mut exit).await {
            return (code, RemoteEnd::Stopped(error));
        }
        log_kill(ctx);
        orders.shutdown().await.ok();
        (timeout(KILL_WITHIN, &mut exit).await.ok().flatten(), RemoteEnd::Stopped(error))
    };
    let (code, end) = ctx.alive_while(watch).await;
    drop(exit);
    let status = ExitStatus::from_raw(i32::from(code.unwrap_or(KILLED)) << 8);
    (finish(readers, status, !matches!(end, RemoteEnd::Exited), &program.output_log, ctx).await, end)
}

/// Copies the frames of a session, and returns its exit code.
pub(crate) async fn relay_until_exit(
    session: impl AsyncRead + Unpin,
    mut frames: impl AsyncWrite + Unpin,
) -> Option<u8> {
    let mut session = BufReader::with_capacity(BUFFER_BYTES, session);
    loop {
        let mut head = [0; 4];
        session.read_exact(&mut head).await.ok()?;
        let length = u32::from_ne_bytes(head);
        if length & LAST_FRAME != 0 {
            return u8::try_from(length ^ LAST_FRAME).ok();
        }
        frames.write_all(&head).await.ok()?;
        tokio::io::copy_buf(&mut (&mut session).take(length.into()), &mut frames).await.ok()?;
    }
}
