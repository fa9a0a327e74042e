//! Shares the job's folders with a container whose user is not the worker's.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;

use orc_client::TaskCtx;
use orc_client::wire::LogStream;
use orc_internal::pod::{HOME, TEMP, WORKSPACE};
use rustix::process::{getegid, geteuid};
use tokio::time::timeout;

use super::Volume;
use super::launcher::{Launcher, Request};
use crate::process::{Folder, relay_until_exit};

const GIT_CONFIG: &str = "gitconfig";
/// The container may have to start again first.
const RETURN_WITHIN: Duration = Duration::from_secs(300);

/// Lets git use a repository that a step of another user has made.
pub(super) fn trust_repositories(
    attempt: &Folder,
    env: &mut BTreeMap<String, String>,
) -> std::io::Result<()> {
    let config = attempt.path().join(GIT_CONFIG);
    std::fs::write(&config, "[include]\n\tpath = /etc/gitconfig\n[safe]\n\tdirectory = *\n")?;
    env.entry("GIT_CONFIG_SYSTEM".to_owned()).or_insert_with(|| config.display().to_string());
    Ok(())
}

/// The user of a container, if that is not the worker's.
#[derive(Clone, Copy)]
pub(super) struct OtherUser {
    uid: u32,
}

impl OtherUser {
    pub(super) fn of(uid: u32) -> Option<Self> {
        (uid != geteuid().as_raw()).then_some(Self { uid })
    }

    /// Lets the user write to the folders.
    pub(super) async fn lend(self, volume: &Volume) -> std::io::Result<()> {
        if self.uid != 0 {
            // The exit status is ignored, because the files of other users already have these modes.
            let mut chmod = tokio::process::Command::new("chmod");
            chmod.args(["-fR", "g+rwX", "--"]).args(volume.folders()).stdin(Stdio::null());
            chmod.kill_on_drop(true).status().await?;
        }
        Ok(())
    }

    /// Lets the worker and later steps read and change the user's files. `attempt` is the folder of its results.
    pub(super) async fn take_back(self, ctx: &TaskCtx, launcher: &Launcher, all: &[Launcher], attempt: &str) {
        let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
        let script = match self.uid {
            0 => {
                let active = all.iter().filter_map(Launcher::active_uid);
                chown_script(uid, gid, &Vec::from_iter(active.filter(|active| ![0, uid].contains(active))))
            }
            owner => chmod_script(owner, gid),
        };
        let argv = ["/bin/sh", "-c", &script, "sh", WORKSPACE.target, HOME.target, TEMP.target, attempt];
        let run = async {
            let connection = launcher.accept().await;
            let (argv, env) = (argv.map(str::to_owned).into(), connection.env.clone());
            let session = connection.start(&Request { argv, env, ..Request::default() }).await.ok()?;
            relay_until_exit(session, tokio::io::sink()).await
        };
        if !matches!(timeout(RETURN_WITHIN, run).await, Ok(Some(0 | 1))) {
            let warning = "Warning: the files of this step's `user` may be closed to later steps. The image needs \
                           /bin/sh, chown, chgrp and chmod";
            ctx.log_to(&LogStream::System, warning);
        }
    }
}

/// Spares the files of `active` users, whose steps still write to them, and give them back when they end.
fn chown_script(uid: u32, gid: u32, active: &[u32]) -> String {
    let of_all = format!("chown -hR {uid}:{gid} \"$@\"");
    if active.is_empty() {
        return of_all;
    }
    let spared = Vec::from_iter(active.iter().map(|user| format!("! -user {user}"))).join(" ");
    format!("command -v find || exec {of_all}; find \"$@\" {spared} -exec chown -h {uid}:{gid} {{}} +")
}

/// Opens the files of `owner` to the group. BusyBox's `chmod -R` does not enter a folder of another user, so it is only
/// the fallback. Its errors about other users' files are expected.
fn chmod_script(owner: u32, gid: u32) -> String {
    let own = format!("find \"$@\" -user {owner} ! -type l -exec");
    format!(
        "command -v chgrp && command -v chmod || exit 127; \
         command -v find || {{ chgrp -hR {gid} \"$@\"; exec chmod -R g+rwX \"$@\"; }}; \
         {own} chgrp {gid} {{}} +; {own} chmod g+rwX {{}} +"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_another_user_are_opened_although_chmod_enters_no_folder() {
        let (programs, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for name in ["chgrp", "chmod"] {
            std::os::unix::fs::symlink("/bin/echo", programs.path().join(name)).unwrap();
        }
        std::fs::write(files.path().join("inner"), "").unwrap();
        let mut shell = std::process::Command::new("/bin/sh");
        shell.env("PATH", format!("{}:/usr/bin:/bin", programs.path().display()));
        let script = chmod_script(geteuid().as_raw(), 8);
        let output = shell.args(["-c", &script, "sh"]).arg(files.path()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).matches("/inner").count(), 2);
    }

    #[test]
    fn the_end_of_a_root_step_leaves_a_parallel_step_its_files() {
        let (programs, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (chown, own) = (programs.path().join("chown"), geteuid().as_raw());
        std::os::unix::fs::symlink("/bin/echo", chown).unwrap();
        for (active, is_taken) in [(vec![], true), (vec![own + 1], true), (vec![own + 1, own], false)] {
            let mut shell = std::process::Command::new("/bin/sh");
            shell.env("PATH", format!("{}:/usr/bin:/bin", programs.path().display()));
            let output =
                shell.args(["-c", &chown_script(7, 8, &active), "sh"]).arg(files.path()).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).contains("7:8"), is_taken, "{active:?}");
        }
    }
}
