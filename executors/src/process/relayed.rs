//! Separates the two streams of a container. An engine would copy them separately, so a value could overtake the mask
//! that the script has printed to the other stream. `launch.h` therefore sends both through one, in frames.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, duplex};

use super::streams::Stream;
use crate::masks::{Masks, NotMasked, value_at_end, value_in};

/// The largest size that a program can give to a pipe.
const FRAME_BYTES_MAX: u32 = 1 << 20;
const BUFFER_BYTES: usize = 64 * 1024;
const LINE_BYTES_MAX: usize = 64 * 1024;

/// The frames alternate between standard output and standard error. Each has a length, and all that its pipe held.
/// A mask is thus at most one frame behind its value, and a frame is passed on when the next one is scanned.
pub(super) fn separate(
    [frames, of_engine]: [Stream; 2],
    masks: Option<Masks>,
    is_protocol: bool,
) -> [Stream; 2] {
    let ((to_stdout, stdout), (to_stderr, stderr)) = (duplex(BUFFER_BYTES), duplex(BUFFER_BYTES));
    tokio::spawn(async move {
        let (mut frames, mut writers) = (BufReader::new(frames), [to_stdout, to_stderr]);
        let (mut lines, mut held) = ([Vec::new(), Vec::new()], Vec::new());
        for side in [0, 1].into_iter().cycle() {
            let frame = read_frame(&mut frames).await?;
            if let Some(masks) = &masks {
                lines[side].extend_from_slice(&frame);
                scan(&mut lines[side], masks, if is_protocol && side == 0 { value_in } else { value_at_end });
            }
            writers[1 - side].write_all(&held).await?;
            held = frame;
        }
        io::Result::Ok(())
    });
    [Box::new(stdout), Box::new(stderr.chain(of_engine))]
}

async fn read_frame(frames: &mut BufReader<Stream>) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    frames.read_exact(&mut length).await?;
    let mut frame = vec![0; u32::from_ne_bytes(length).min(FRAME_BYTES_MAX) as usize];
    frames.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Learns the masks in the complete lines, and leaves the unfinished last line.
fn scan(lines: &mut Vec<u8>, masks: &Masks, value_of: fn(&str) -> Option<&str>) {
    masks.hide_in_lines(lines, value_of);
    let complete = lines.iter().rposition(|byte| matches!(byte, b'\n' | b'\r')).map_or(0, |at| at + 1);
    lines.drain(..complete);
    if lines.len() > LINE_BYTES_MAX {
        if value_of(&String::from_utf8_lossy(lines)).is_some() {
            masks.refuse(&NotMasked::Long);
        }
        lines.drain(..lines.len() - LINE_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::process::{Folder, OutputLog, Program, run};

    #[tokio::test(start_paused = true)]
    async fn a_value_waits_for_its_mask_however_slow_the_engine_is() {
        let (masks, (mut engine, frames)) = (Masks::default(), duplex(64));
        let [_stdout, mut stderr] =
            separate([Box::new(frames), Box::new(&b" killed"[..])], Some(masks.clone()), false);
        tokio::spawn(async move {
            for frame in ["::add-ma", "t0ken", "sk::t0ken\n", "its mask never arrives"] {
                tokio::time::sleep(Duration::from_mins(30)).await;
                let length = u32::try_from(frame.len()).unwrap().to_ne_bytes();
                engine.write_all(&[&length, frame.as_bytes()].concat()).await.unwrap();
            }
        });
        let mut passed = char::from(stderr.read_u8().await.unwrap()).to_string();
        assert_eq!(*masks.values(), ["t0ken"]);
        stderr.read_to_string(&mut passed).await.unwrap();
        assert_eq!(passed, "t0ken killed");
    }

    #[tokio::test]
    async fn the_init_process_passes_on_both_streams_and_the_exit_code() {
        for (command, expected) in [
            (
                &["sh", "-c", "head -c 3M /dev/zero; printf '\\nout'; printf err >&2; exit 3"][..],
                (3, "out", "err"),
            ),
            (&["/bin/sh", "-c", "yes | head -n 1; kill 0"], (143, "y", "")),
            (&["no-such-shell"], (127, "", "no-such-shell: not found: add it to the image")),
            (&["/"], (126, "", "/: cannot be executed: check its permissions")),
        ] {
            let (ctx, _stop) = crate::tests::context();
            let program = Program {
                argv: [concat!(env!("OUT_DIR"), "/init"), "framed"]
                    .iter()
                    .chain(command)
                    .map(Into::into)
                    .collect(),
                relays_streams: true,
                output_bytes: 100,
                output_log: OutputLog::Nothing,
                ..Program::default()
            };
            let finished = run(program, &ctx, &Folder::new().unwrap()).await.unwrap();
            let (stdout, stderr) = (finished.stdout.text(), finished.stderr.text());
            assert_eq!(
                (finished.exit_code(), stdout.lines().last().unwrap_or_default(), stderr.trim()),
                expected
            );
        }
    }

    #[test]
    fn the_init_process_restores_hidden_arguments_and_the_folder() {
        for (mode, folder, expected) in [
            ("merged", "/dev", (0, "/dev|a=b\n||c|kept|")),
            ("exec", "/dev", (0, "/dev|a=b\n||c|kept|")),
            ("exec", "/dev/null", (125, "")),
        ] {
            let script = r#"env | grep HIDDEN; printf '%s|' "$PWD" "$0" "$@" "$PLAIN""#;
            let output = std::process::Command::new(concat!(env!("OUT_DIR"), "/init"))
                .args([mode, "sh", "-c", script, "ORC_HIDDEN_ARGUMENT_1", "", "ORC_HIDDEN_ARGUMENT_10"])
                .env_clear()
                .envs([("ORC_HIDDEN_ARGUMENT_1", "a=b\n"), ("ORC_HIDDEN_ARGUMENT_10", "c")])
                .envs([("ORC_HIDDEN_WORKDIR", folder), ("PLAIN", "kept")])
                .output()
                .unwrap();
            assert_eq!((output.status.code().unwrap(), &*String::from_utf8_lossy(&output.stdout)), expected);
        }
    }
}
