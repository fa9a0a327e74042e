//! Connects the output streams of a program to the attempt's log and to their tails. Both hide secrets.

use std::os::fd::{AsFd, OwnedFd};
use std::process::ExitStatus;
use std::{env, io};

use orc_client::TaskCtx;
use orc_client::wire::LogStream;
use orc_internal::redaction::End;
use tokio::io::AsyncRead;
use tokio::process::{Child, ChildStderr, ChildStdout, Command};

use super::lines::Lines;
use super::order::Turn;
use super::relayed::separate;
use super::tail::{Reader, Tail};
use super::{Finished, OutputLog, Program, TAIL_BYTES};
use crate::credentials;
use crate::redaction::Redaction;

pub(super) type Stream = Box<dyn AsyncRead + Send + Unpin>;

/// How the program of a stream has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Exit {
    #[default]
    Success,
    /// The stream may end inside a secret, because one of the program's children may have been killed.
    Failure,
    /// Like a failure, but an unfinished line is also marked as cut.
    Killed,
}

impl Exit {
    pub(super) fn of(status: ExitStatus) -> Self {
        match status.code() {
            Some(0) => Self::Success,
            // `timeout` and shells report a killed child with these codes.
            None | Some(124 | 129..=192) => Self::Killed,
            Some(_) => Self::Failure,
        }
    }

    pub(super) fn end(self) -> End {
        if self == Self::Success { End::Complete } else { End::Open }
    }
}

/// Starts a program with one pipe for both streams. The child's `stderr` is a pipe that has already ended.
pub(super) fn spawn_merged(mut command: Command) -> io::Result<Child> {
    let ((reader, writer), (ended, _)) = (io::pipe()?, io::pipe()?);
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    child.stdout = Some(ChildStdout::from_std(OwnedFd::from(reader).into())?);
    child.stderr = Some(ChildStderr::from_std(OwnedFd::from(ended).into())?);
    Ok(child)
}

/// Starts the readers of standard output and standard error.
pub(super) fn read(child: &mut Child, program: &Program, ctx: &TaskCtx) -> (Reader, Reader) {
    let (stdout, stderr) =
        (child.stdout.take().expect("stdout is piped"), child.stderr.take().expect("stderr is piped"));
    let turns = if program.masks.is_some() && !program.relays_streams {
        Turn::pair([stdout.as_fd(), stderr.as_fd()])
    } else {
        [Turn::alone(), Turn::alone()]
    };
    read_from([Box::new(stdout), Box::new(stderr)], turns, program, ctx)
}

pub(super) fn read_from(
    streams: [Stream; 2],
    [first, second]: [Turn; 2],
    program: &Program,
    ctx: &TaskCtx,
) -> (Reader, Reader) {
    // The client of a container engine inherits all variables too, but its output is that of the container.
    let inherits_all = !program.scrubbed && matches!(program.output_log, OutputLog::Nothing);
    let passed = env::vars_os().filter(|variable| inherits_all || program.env.contains(variable));
    let of_stderr =
        Redaction::with_credentials(ctx, &[credentials::among(passed), program.credentials.clone()].concat());
    let is_protocol = matches!(program.output_log, OutputLog::Formatted(_) | OutputLog::Sent(_));
    let of_stdout = Redaction { keeps_json: is_protocol, ..of_stderr.clone() };
    let [of_stdout, of_stderr] = [of_stdout, of_stderr].map(|known| known.with_masks(program.masks.clone()));
    let masks = program.masks.as_ref();
    let [stdout, stderr] =
        if program.relays_streams { separate(streams, masks.cloned(), is_protocol) } else { streams };
    let stdout = Reader::start(
        stdout,
        Tail::new(program.output_bytes, of_stdout.clone()),
        Lines::of_output(ctx.clone(), &program.output_log, of_stdout),
        first,
    );
    let stderr = Reader::start(
        stderr,
        Tail::new(TAIL_BYTES, of_stderr.clone()),
        Some(Lines::new(ctx.clone(), LogStream::Stderr, of_stderr)),
        second,
    );
    if program.relays_streams { (stdout.without_limit(), stderr.without_limit()) } else { (stdout, stderr) }
}

/// Logs which secrets were hidden in the streams that become outputs. The node no longer finds them.
pub(super) async fn report_hidden(finished: &Finished, log: &OutputLog, ctx: &TaskCtx) {
    let notices = match log {
        OutputLog::Nothing => return,
        OutputLog::Lines => {
            [finished.stdout.notice("the output `stdout`"), finished.stderr.notice("the output `stderr`")]
        }
        OutputLog::Formatted(_) | OutputLog::Sent(_) => [finished.stdout.notice("the agent's output"), None],
    };
    for notice in notices.into_iter().flatten() {
        ctx.log_in_turn(&LogStream::System, notice).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::masks::Masks;
    use crate::process::{Folder, run};

    #[tokio::test]
    async fn no_value_overtakes_its_mask_in_a_dialogue() {
        let ((ctx, _stop), (sender, mut sent)) = (crate::tests::context(), tokio::sync::mpsc::channel(20));
        let script = "for i in $(seq 20); do echo ::add-mask::a$i-value; echo a$i-value >&2; \
                      echo ::add-mask::b$i-value >&2; echo b$i-value; done";
        let program = Program {
            argv: ["sh", "-c", script].map(Into::into).into(),
            masks: Some(Masks::default()),
            output_log: OutputLog::Sent(sender),
            ..Program::default()
        };
        run(program, &ctx, &Folder::new().unwrap()).await.unwrap();
        let logged = ctx.logged().into_iter().filter(|line| line.stream == LogStream::Stderr);
        let lines = logged.map(|line| line.text).chain(std::iter::from_fn(|| sent.try_recv().ok()));
        assert_eq!(lines.collect::<Vec<_>>(), ["***"; 40]);
    }
}
