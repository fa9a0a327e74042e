//! Gives the user of a script an account in the container, and access to the worker's folders.

use std::collections::BTreeMap;
use std::path::Path;

use orc_client::TaskError;

use super::attempt::{Attempt, NewContainer};
use super::modes::SavedModes;
use super::options::mount;
use super::script::{WORKSPACE, no_folder};
use super::{HOME, Job};

/// With this file in its `/etc`, the container that gives files back leaves their modes alone.
const KEEP_MODES: &str = "orc-keep-modes";

/// Adds `USER[:GROUP]` to the container's `/etc/passwd`, and lets git trust folders of the worker's user.
pub(super) async fn register(attempt: &Attempt<'_>, job: &Job<'_>, container: &str, user: &str) {
    let mut files = Vec::new();
    if !is_root(user)
        && let Some(passwd) = attempt.read_etc(container, "passwd").await
    {
        files.extend(with_account(&passwd, user).map(|passwd| ("passwd", passwd)));
    }
    // Older versions of git ignore this setting in the environment.
    if job.container.user.is_some()
        && let Some(config) = attempt.read_etc(container, "gitconfig").await
    {
        files.push(("gitconfig", config + "\n[safe]\n\tdirectory = *\n"));
    }
    if !files.is_empty() {
        attempt.write_etc(container, &files).await;
    }
}

/// Returns `None` if the file needs no change. The engine sets `HOME` from the account.
fn with_account(passwd: &str, user: &str) -> Option<String> {
    let (user, group) = user.split_once(':').unwrap_or((user, "0"));
    let mut accounts: Vec<Vec<&str>> = passwd.lines().map(|line| line.split(':').collect()).collect();
    if let Some(account) =
        accounts.iter_mut().find(|fields| fields[0] == user || fields.get(2) == Some(&user))
    {
        *account.get_mut(5).filter(|home| ["", "/", "/nonexistent"].contains(*home))? = HOME;
    } else {
        user.parse::<u32>().ok()?;
        accounts.push(vec![
            "orc",
            "x",
            user,
            group.parse::<u32>().map_or("0", |_| group),
            "",
            HOME,
            "/bin/sh",
        ]);
    }
    Some(accounts.iter().map(|fields| fields.join(":") + "\n").collect())
}

fn is_root(user: &str) -> bool {
    matches!(user.split(':').next(), Some("root" | "0"))
}

/// Lets another user write to the folders, and creates the containers that give the files back. The cleanup
/// starts them. Each folder has its own, because the other folder may be gone by then.
pub(super) async fn lend(
    attempt: &mut Attempt<'_>,
    job: &Job<'_>,
    user: &str,
    folders: &[&Path],
) -> Result<(), TaskError> {
    let (uid, gid) = job.engine.owner;
    let is_root = is_root(user);
    if is_root && uid == 0 {
        return Ok(());
    }
    if job.is_root_fixed {
        let message = format!(
            "`user: {user}` would change the owners and permissions in {}, which is the worker's --workdir: \
             give the step a `workspace`, or remove `user`",
            job.root.display()
        );
        return Err(TaskError::permanent("INVALID_CONTAINER", message));
    }
    for (index, folder) in folders.iter().enumerate() {
        let name = attempt.name(&format!("chown{index}"));
        let kept = if job.root.starts_with(folder) { job.root } else { folder };
        if !is_root && kept != attempt.folder.path() {
            attempt.modes.push((SavedModes::save(kept).await.map_err(no_folder)?, name.clone()));
        }
        let mut give_back = chown_script(uid, gid, &format!("! -user {uid} -o ! -group {gid}"));
        if !is_root && *folder != attempt.folder.path() {
            // Parallel steps of the same user keep their access through the group.
            give_back = format!("[ -e /etc/{KEEP_MODES} ] || chmod -R g+rwX {WORKSPACE}; {give_back}");
        }
        if !is_root {
            // The exit status is ignored: some files may belong to a step that runs at the same time.
            let mut chmod = tokio::process::Command::new("chmod");
            chmod
                .args(["-fR", "g+rwX", "--"])
                .arg(folder)
                .kill_on_drop(true)
                .status()
                .await
                .map_err(no_folder)?;
        }
        let chown = NewContainer {
            name: &name,
            image: &job.container.image,
            options: vec![mount(folder, Path::new(WORKSPACE)), "--user=0:0".into(), "--network=none".into()],
            env: BTreeMap::new(),
            argv: ["/bin/sh", "-c", &give_back, "sh", WORKSPACE].map(str::to_owned).into(),
        };
        attempt.create(chown).await?;
    }
    Ok(())
}

/// Gives away the files below the script's arguments that pass the tests `foreign` of `find`. It spares the others,
/// because each `chown` clears the setuid and setgid bits of a program.
pub(crate) fn chown_script(uid: u32, gid: u32, foreign: &str) -> String {
    format!(
        "command -v chown || exit 127; command -v find || exec chown -hR {uid}:{gid} \"$@\"; \
         find \"$@\" \\( {foreign} \\) -exec chown -h {uid}:{gid} {{}} +"
    )
}

/// Decides whether the files of an ended script stay accessible to parallel steps.
pub(super) async fn prepare_return(attempt: &mut Attempt<'_>) {
    for (mut modes, container) in std::mem::take(&mut attempt.modes) {
        if !modes.is_last() {
            let Ok(saved) = SavedModes::save(&modes.root).await else { continue };
            modes = saved;
        } else if !modes.root.starts_with(attempt.folder.path()) {
            attempt.write_etc(&container, &[(KEEP_MODES, String::new())]).await;
        }
        attempt.modes.push((modes, container));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_root_leaves_the_setuid_programs_of_other_steps_alone() {
        let (programs, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (chown, own) = (programs.path().join("chown"), rustix::process::geteuid().as_raw());
        std::os::unix::fs::symlink("/bin/echo", chown).unwrap();
        for (worker, is_taken) in [(own, false), (own + 1, true)] {
            let mut shell = std::process::Command::new("/bin/sh");
            shell.env("PATH", format!("{}:/usr/bin:/bin", programs.path().display()));
            let script = chown_script(worker, 8, &format!("! -user {worker}"));
            let output = shell.args(["-c", &script, "sh"]).arg(files.path()).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).contains(":8 "), is_taken);
        }
    }

    #[test]
    fn only_a_user_without_an_account_or_a_home_changes_the_file() {
        let passwd = "node:x:1000:1000::/home/node:/bin/sh\nnobody:x:9:9::/nonexistent:/bin/false";
        for (user, last_line) in [
            ("1000:5", None),
            ("node", None),
            ("stranger", None),
            ("nobody", Some("nobody:x:9:9::/home/orc:/bin/false")),
            ("7:8", Some("orc:x:7:8::/home/orc:/bin/sh")),
            ("7:staff", Some("orc:x:7:0::/home/orc:/bin/sh")),
        ] {
            assert_eq!(with_account(passwd, user).as_deref().and_then(|text| text.lines().last()), last_line);
        }
    }
}
