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
use crate::container::chown_script;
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
    // The group of the worker's own files is the volume's, which may differ from the worker's.
    let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
    let script = chown_script(uid, gid, &format!("! -user {uid}"));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_with_a_third_user_is_refused() {
        let own = geteuid().as_raw();
        assert!(!needs_return("node", own).unwrap());
        assert_eq!(needs_return("node", 0).unwrap(), own != 0);
        assert_eq!(needs_return("node", own + 1).unwrap_err().code, NOT_IN_POD);
    }
}
