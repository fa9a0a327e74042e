//! Creates the container of the script, with its folders and its user, and explains why it failed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use orc_client::wire::container::Container;
use orc_client::{TaskCtx, TaskError};

use super::attempt::{Attempt, NewContainer, QUOTE_BYTES};
use super::init::{create_with_init, workdir_option};
use super::options::{limits, mount};
use super::user::{lend, register};
use super::{Enclosure, HOME, Job, OUT_OF_MEMORY};
use crate::job::{ConfinedFolders, mount_point};
use crate::process::{self, Finished, Program};
use crate::sandbox;

/// The path is the same in every run, because build tools store absolute paths in their caches.
pub(super) const WORKSPACE: &str = "/workspace";
/// The exit code of a process that SIGKILL has ended.
const KILLED: i32 = 137;
/// The line that `init.c` prints after a SIGTERM that came neither from the worker nor from the container.
const INTERRUPTED: &str = "orc: the container was stopped from outside";

/// Creates the script's container without starting it. Returns its name.
pub(super) async fn create(
    attempt: &mut Attempt<'_>,
    job: &Job<'_>,
    program: &Program,
) -> Result<String, TaskError> {
    let Container { image, memory, cpus, user, pull, gpus, .. } = job.container;
    let inspected = attempt.image(image, *pull).await?;
    let folder = attempt.folder.path();
    let root = std::path::absolute(job.root).map_err(no_folder)?;
    std::fs::create_dir_all(&job.home).map_err(no_folder)?;
    let mut options = limits(*memory, *cpus);
    options.extend(gpus.iter().map(|gpus| format!("--gpus={gpus}")));
    options.extend(mounts(job, &root, folder).map_err(no_folder)?);
    let workdir = workdir(job.root, program.dir.as_deref())?;
    // The worker logs the output. A copy in the engine's log would keep secrets unmasked.
    options.extend(["--log-driver=none".to_owned(), "--no-healthcheck".to_owned()]);
    options.extend(["--init=false".to_owned(), "--stop-signal=SIGTERM".to_owned()]);
    let (mut env, mut init) = (variables(attempt.ctx, job.root, program), Vec::new());
    if let Some(sandbox) = &job.sandbox {
        init = enclose(sandbox, &mut options, &mut env);
    } else if let Some(network) = job.network {
        options.push(format!("--network={network}"));
    } else if job.has_own_network() {
        options.push(format!("--network={}", attempt.name("network")));
    }
    let mut of_image = inspected["Env"].as_array().into_iter().flatten();
    let path = of_image.find_map(|variable| variable.as_str()?.strip_prefix("PATH="));
    if job.shared.is_some() {
        env.entry("HOME".to_owned()).or_insert_with(|| HOME.to_owned());
        env.entry("PATH".to_owned())
            .or_insert_with(|| ConfinedFolders::search_path(path.unwrap_or(crate::exports::DEFAULT_PATH)));
    }
    crate::exports::extend_path(&mut env, job.path_front, path);
    let (uid, gid) = job.engine.owner;
    let user = user.clone().map_or_else(|| format!("{uid}:{gid}"), crate::text);
    options.push(format!("--user={user}"));
    if job.container.user.is_some() {
        options.push(format!("--group-add={gid}"));
        let folders = lent_folders(folder, &root, job.shared.as_ref());
        let folders: Vec<&Path> = folders.iter().map(PathBuf::as_path).collect();
        lend(attempt, job, &user, &folders).await?;
    } else if uid != 0 {
        // The image has no home folder for the worker's user.
        env.entry("HOME".to_owned()).or_insert_with(|| HOME.to_owned());
    }
    options.push(workdir_option(attempt, &workdir.to_string_lossy(), &mut env));
    let mode = if program.merges_streams { "merged" } else { "framed" };
    let argv = init.iter().chain(&program.argv).map(text).collect();
    let name = attempt.name("script");
    create_with_init(attempt, mode, NewContainer { name: &name, image, options, env, argv }).await?;
    register(attempt, job, &name, &user).await;
    if job.engine.is_podman && job.has_own_network() {
        attempt.initialize(&name).await?;
    }
    Ok(name)
}

/// The step's own image gives the files back, so it must not get the parent of a mount's source.
fn lent_folders(attempt: &Path, root: &Path, shared: Option<&ConfinedFolders>) -> Vec<PathBuf> {
    let mut folders = vec![attempt.to_owned()];
    folders.extend((!root.starts_with(attempt)).then(|| root.to_owned()));
    folders.extend(shared.into_iter().flat_map(|shared| [shared.parent.join("home"), shared.tmp()]));
    folders
}

fn mounts(job: &Job<'_>, root: &Path, attempt: &Path) -> std::io::Result<Vec<String>> {
    let mut options = vec![mount(root, Path::new(WORKSPACE)), mount(&job.home, Path::new(HOME))];
    options.extend(job.shared.iter().map(|shared| mount(&shared.tmp(), Path::new("/tmp"))));
    let pinned = job.sandbox.iter().flat_map(|sandbox| &sandbox.pinned).map(PathBuf::as_path);
    for folder in std::iter::once(attempt).chain(pinned) {
        options.push(mount(folder, &mount_point(job.shared.as_ref(), folder)?));
    }
    Ok(options)
}

/// Adds the options and variables of a sandbox, and returns the words that go before its program.
fn enclose(
    sandbox: &Enclosure<'_>,
    options: &mut Vec<String>,
    env: &mut BTreeMap<String, String>,
) -> Vec<OsString> {
    options.extend(["--network=none", "--interactive"].map(String::from));
    let Some(exit) = sandbox.exit else { return Vec::new() };
    options.extend(exit.files().map(|(source, target)| mount(&source, target) + ",readonly"));
    env.extend(
        [sandbox::INIT, ("PERL_BADLANG", "0")].map(|(name, value)| (name.to_owned(), value.to_owned())),
    );
    sandbox::init(Path::new(""), Some(exit), &crate::services::Links::default())
}

/// The working directory in the container. A path outside `root` names a folder of the image.
pub(crate) fn workdir(root: &Path, dir: Option<&Path>) -> Result<PathBuf, TaskError> {
    let dir = dir.unwrap_or(root);
    let relative = dir.strip_prefix(root).unwrap_or(dir);
    let inside: PathBuf = Path::new(WORKSPACE).join(relative).components().collect();
    // Docker would create a missing folder, and give it to root.
    if inside.strip_prefix(WORKSPACE).is_ok_and(|relative| !root.join(relative).is_dir()) {
        let message = format!("there is no folder {} to run the script in", inside.display());
        return Err(TaskError::permanent("SPAWN_FAILED", message));
    }
    Ok(inside)
}

pub(crate) fn variables(ctx: &TaskCtx, root: &Path, program: &Program) -> BTreeMap<String, String> {
    let inside = |value: &OsString| if Path::new(value) == root { WORKSPACE.to_owned() } else { text(value) };
    let given = program.env.iter().map(|(name, value)| (text(name), inside(value)));
    process::trace_variables(ctx, program)
        .chain(given)
        .chain(process::attempt_variables(ctx).map(|(name, value)| (name.to_owned(), value)))
        .collect()
}

/// Sends SIGTERM to each process of the container. Returns whether the container was running.
pub(super) async fn stop(attempt: &Attempt<'_>, name: &str) -> bool {
    // The init process would otherwise exit with the script's shell, and the kernel would kill the shell's commands.
    if !signal(attempt, name, "HUP").await {
        return false;
    }
    // Only in the container's own process namespace is the parent invisible. Elsewhere, -1 would reach other programs.
    let kill = r#"[ "$PPID" = 0 ] && kill -s TERM -- -1"#;
    let exec = ["exec", "--user=0", "--workdir=/", name, "/bin/sh", "-c", kill];
    // The init process needs no shell, but cannot reach the processes of another user, such as those of `sudo`.
    if !attempt.call(&exec, "").await.is_ok_and(|call| call.exit_code() == 0) {
        signal(attempt, name, "TERM").await;
    }
    true
}

/// Sends a signal to the first process of a container. Returns whether that succeeded.
pub(super) async fn signal(attempt: &Attempt<'_>, name: &str, signal: &str) -> bool {
    let option = format!("--signal={signal}");
    attempt.call(&["kill", &option, name], "").await.is_ok_and(|call| call.exit_code() == 0)
}

/// Returns the error for a script that did not end by itself.
pub(super) async fn failure(
    attempt: &Attempt<'_>,
    name: &str,
    container: &Container,
    finished: &Finished,
) -> Option<TaskError> {
    if finished.exit_code() != 0
        && finished.stderr.untrimmed(QUOTE_BYTES).contains(INTERRUPTED)
        && let Some(fault) = crate::faults::of_stopped_container(attempt.ctx)
    {
        return Some(fault);
    }
    let state = match attempt.state(name).await {
        Ok(state) => state,
        Err(error) => return Some(error),
    };
    if !matches!(state["Status"].as_str(), Some("exited" | "stopped")) {
        let goal = format!("run the script in {}", container.image);
        return Some(attempt.failed(&goal, &finished.stderr.quote(QUOTE_BYTES)));
    }
    // The engines can miss the kernel's notification if the container ends right after it.
    let what = match finished.exit_code() {
        0 => return None,
        _ if state["OOMKilled"] == true => "the script ran out of memory and was killed",
        KILLED if container.memory.is_some() => {
            "the script was killed, probably because it ran out of memory"
        }
        _ => return None,
    };
    Some(TaskError::new(OUT_OF_MEMORY, format!("{what}. {}", memory_advice(container.memory))))
}

pub(crate) fn memory_advice(limit: Option<u64>) -> String {
    match limit {
        Some(bytes) => format!("Its limit is {} MiB: raise `memory`, or use less", bytes >> 20),
        None => "It has no limit of its own: use a worker with more memory or fewer slots".to_owned(),
    }
}

fn text(word: &OsString) -> String {
    word.to_string_lossy().into_owned()
}

pub(super) fn no_folder(error: std::io::Error) -> TaskError {
    TaskError::new("NO_FOLDER", format!("the container's folders cannot be prepared: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_gets_no_parent_of_the_folders_that_a_sandbox_mounts() {
        let shared = ConfinedFolders { parent: PathBuf::from("/job/confined") };
        let lent = lent_folders(Path::new("/attempt"), Path::new("/job/work"), Some(&shared));
        assert_eq!(
            lent,
            ["/attempt", "/job/work", "/job/confined/home", "/job/confined/tmp"].map(PathBuf::from)
        );
    }
}
