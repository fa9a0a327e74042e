//! Shares the job's folders with the steps of root. All other steps have the worker's user, so their files need no change.

use std::collections::BTreeMap;
use std::time::Duration;

use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use orc_internal::pod::{HOME, TEMP, WORKSPACE};
use rustix::process::{getegid, geteuid};
use tokio::time::timeout;

use super::NOT_IN_POD;
use super::launcher::{Launcher, Request};
use crate::process::{Folder, relay_until_exit};

const GIT_CONFIG: &str = "gitconfig";
/// The container may have to start again first.
const RETURN_WITHIN: Duration = Duration::from_secs(300);

/// Whether the worker must take back the files of the container of `image`, whose user is `uid`.
pub(super) fn needs_return(image: &str, uid: u32) -> Result<bool, TaskError> {
    let own = geteuid().as_raw();
    if uid == own || uid == 0 {
        return Ok(uid != own);
    }
    let message = format!(
        "the container of {image} runs as the user {uid} and the pod's worker as {own}, so they cannot share the \
         job's files: set `runAsUser` in the pool's template, and let no admission webhook change it"
    );
    Err(TaskError::permanent(NOT_IN_POD, message))
}

/// Lets git use a repository of the worker in a step of root, and the reverse.
pub(super) fn trust_repositories(
    attempt: &Folder,
    env: &mut BTreeMap<String, String>,
) -> std::io::Result<()> {
    let config = attempt.path().join(GIT_CONFIG);
    std::fs::write(&config, "[include]\n\tpath = /etc/gitconfig\n[safe]\n\tdirectory = *\n")?;
    env.entry("GIT_CONFIG_SYSTEM".to_owned()).or_insert_with(|| config.display().to_string());
    Ok(())
}

/// Gives the files of a step of root to the worker's user. `attempt` is the folder of its results.
pub(super) async fn take_back(ctx: &TaskCtx, launcher: &Launcher, attempt: &str) {
    let script = chown_script(geteuid().as_raw(), getegid().as_raw());
    let argv = ["/bin/sh", "-c", &script, "sh", WORKSPACE.target, HOME.target, TEMP.target, attempt];
    let run = async {
        let connection = launcher.accept().await;
        let (argv, env) = (argv.map(str::to_owned).into(), connection.env.clone());
        let session = connection.start(&Request { argv, env, ..Request::default() }).await.ok()?;
        relay_until_exit(session, tokio::io::sink()).await
    };
    // A parallel step may remove a file meanwhile, which causes the exit code 1.
    if !matches!(timeout(RETURN_WITHIN, run).await, Ok(Some(0 | 1))) {
        let warning =
            "Warning: the files of root may be closed to later steps. The image needs /bin/sh and chown";
        ctx.log_to(&LogStream::System, warning);
    }
}

/// Spares the files that the user has already, because each `chown` clears the setuid and setgid bits of a program.
fn chown_script(uid: u32, gid: u32) -> String {
    format!(
        "command -v chown || exit 127; command -v find || exec chown -hR {uid}:{gid} \"$@\"; \
         find \"$@\" ! -user {uid} -exec chown -h {uid}:{gid} {{}} +"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_root_leaves_the_setuid_programs_of_other_steps_alone() {
        let (programs, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (chown, own) = (programs.path().join("chown"), geteuid().as_raw());
        std::os::unix::fs::symlink("/bin/echo", chown).unwrap();
        for (worker, is_taken) in [(own, false), (own + 1, true)] {
            let mut shell = std::process::Command::new("/bin/sh");
            shell.env("PATH", format!("{}:/usr/bin:/bin", programs.path().display()));
            let output =
                shell.args(["-c", &chown_script(worker, 8), "sh"]).arg(files.path()).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).contains(":8 "), is_taken);
        }
    }

    #[test]
    fn a_container_with_a_third_user_is_refused() {
        let own = geteuid().as_raw();
        assert!(!needs_return("node", own).unwrap());
        assert_eq!(needs_return("node", 0).unwrap(), own != 0);
        assert_eq!(needs_return("node", own + 1).unwrap_err().code, NOT_IN_POD);
    }
}
