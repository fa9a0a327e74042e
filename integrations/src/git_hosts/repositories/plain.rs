//! Reads a repository without a host, with the program git and a copy on the node's disk. Any repository gets such
//! a copy for the commits that checkpoints build on.

use std::{
    collections::HashSet,
    io,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use orc_internal::{
    commit_status::{digest, one_line},
    git_host::{CommitInfo, FILE_BYTES_MAX, Heads, HostError, HostKind, Remote},
    locks::Locks,
    outside::times,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
    time::timeout,
};

use super::{HasRoom, checked, commit_info, fetch::Fetch, refs::is_branch_or_tag, unavailable};
use crate::git_hosts::host::BODY_BYTES_MAX;

const ERROR_LENGTH_MAX: usize = 400;

#[derive(Clone)]
pub(super) struct Mirrors {
    folder: PathBuf,
    /// The one copy to use, whichever address a fetch reads.
    name: Option<String>,
    pub(super) locks: Arc<Locks>,
    pub(super) has_room: HasRoom,
}

enum Missing {
    Commit,
    Refs,
}

pub(super) async fn heads(remote: &Remote, prefixes: &[&str]) -> Result<Heads, HostError> {
    let mut command = git_for(remote);
    // Git applies the patterns only after the server has sent all refs. `--heads` omits the tags, but also `HEAD`.
    let wants_only_branches =
        !prefixes.is_empty() && prefixes.iter().all(|prefix| prefix.starts_with("refs/heads/"));
    let option = if wants_only_branches { "--heads" } else { "--symref" };
    command.args(["ls-remote", option, "--", &remote.clone_url, "HEAD"]);
    command.args(prefixes.iter().map(|prefix| format!("{prefix}*")));
    let listed = whole_output(&mut command).await?;
    let mut heads = Heads::default();
    for (value, name) in records(&listed, b'\n').filter_map(|line| line.split_once('\t')) {
        match value.strip_prefix("ref: ") {
            Some(target) if name == "HEAD" => {
                heads.default_branch = target.strip_prefix("refs/heads/").map(str::to_owned)
            }
            // The commit of an annotated tag follows the tag, and replaces it here.
            None if is_branch_or_tag(name) => {
                heads.refs.insert(name.trim_end_matches("^{}").to_owned(), value.to_owned());
            }
            _ => {}
        }
    }
    Ok(heads)
}

impl Mirrors {
    pub(super) fn new(folder: PathBuf, has_room: HasRoom) -> Mirrors {
        Mirrors {
            folder: std::path::absolute(&folder).unwrap_or(folder),
            name: None,
            locks: Arc::default(),
            has_room,
        }
    }

    /// The copy of a repository on a host is named by its id, because a rename changes its address.
    pub(super) fn of_repository(&self, id: u64, remote: &Remote) -> Mirrors {
        let name = if remote.kind == HostKind::Git { self.name(remote) } else { id.to_string() };
        Mirrors { name: Some(name), ..self.clone() }
    }

    pub(super) async fn commit(&self, remote: &Remote, sha: &str) -> Result<CommitInfo, HostError> {
        let arguments = ["log", "-1", "--no-show-signature", "--format=%an%n%B", sha, "--"];
        let shown = read(&self.with_commit(remote, sha).await?, &arguments).await?;
        let shown = String::from_utf8_lossy(&shown);
        let (author, message) = shown.split_once('\n').unwrap_or_default();
        Ok(commit_info(author, message))
    }

    /// Lists the file `path`, or the files in it if it ends with a slash.
    pub(super) async fn files(
        &self,
        remote: &Remote,
        sha: &str,
        path: &str,
    ) -> Result<Vec<String>, HostError> {
        let commit = format!("{sha}^{{commit}}");
        let listed = self.read_commit(remote, sha, &["ls-tree", "-z", &commit, "--", path]).await?;
        let entries = records(&listed, 0).filter_map(|entry| entry.split_once('\t'));
        Ok(entries.filter(|(about, _)| about.contains(" blob ")).map(|(_, path)| path.to_owned()).collect())
    }

    pub(super) async fn file(
        &self,
        remote: &Remote,
        sha: &str,
        path: &str,
    ) -> Result<Option<Vec<u8>>, HostError> {
        let name = format!("{}:{path}", checked(sha)?);
        let content = || async {
            let child = spawn(git().env("GIT_DIR", self.path(remote)).args(["cat-file", "blob", &name]))?;
            output(child, FILE_BYTES_MAX, times().answer).await
        };
        if let Ok(content) = content().await {
            return Ok(Some(content));
        }
        if self.files(remote, sha, path).await?.is_empty() {
            return Ok(None);
        }
        content().await.map(Some)
    }

    /// Runs a command that fails without the commit. The copy usually has it, so a check would only cost a process.
    async fn read_commit(
        &self,
        remote: &Remote,
        sha: &str,
        arguments: &[&str],
    ) -> Result<Vec<u8>, HostError> {
        checked(sha)?;
        if let Ok(printed) = read(&self.path(remote), arguments).await {
            return Ok(printed);
        }
        read(&self.with_commit(remote, sha).await?, arguments).await
    }

    pub(super) async fn changed_paths(
        &self,
        remote: &Remote,
        before: &str,
        sha: &str,
    ) -> Result<Option<Vec<String>>, HostError> {
        let arguments = ["diff-tree", "-r", "-z", "--name-only", "--no-renames", before, sha, "--"];
        // After a force push, the copy may lack `before`.
        let listed = read(&self.with_commit(remote, sha).await?, &arguments).await.ok();
        Ok(listed.map(|listed| {
            String::from_utf8_lossy(&listed).split_terminator('\0').map(str::to_owned).collect()
        }))
    }

    /// Returns a bare repository that has the commit and its history.
    pub(super) async fn with_commit(&self, remote: &Remote, sha: &str) -> Result<PathBuf, HostError> {
        let path = self.path(remote);
        if has_commit(&path, checked(sha)?).await {
            return Ok(path);
        }
        self.fetch(remote, sha, Missing::Commit).await?;
        let missing =
            || HostError::NotFound(format!("no branch or tag of {} has the commit {sha}", remote.path));
        has_commit(&path, sha).await.then_some(path).ok_or_else(missing)
    }

    /// Like [`Mirrors::with_commit`], but the repository also has the current branches and tags.
    pub(super) async fn with_refs(&self, remote: &Remote, sha: &str) -> Result<PathBuf, HostError> {
        let path = self.with_commit(remote, sha).await?;
        self.fetch(remote, sha, Missing::Refs).await?;
        Ok(path)
    }

    /// Like [`Mirrors::with_commit`], but fetches the branches and tags if one of these objects is missing.
    pub(super) async fn with_objects(
        &self,
        remote: &Remote,
        sha: &str,
        ids: &[&str],
    ) -> Result<PathBuf, HostError> {
        let path = self.with_commit(remote, sha).await?;
        let lines = ids.iter().map(|id| checked(id)).collect::<Result<Vec<_>, _>>()?.join("\n") + "\n";
        let arguments = ["rev-list", "--quiet", "--no-walk", "--stdin"];
        let mut child = spawn(git().env("GIT_DIR", &path).args(arguments).stdin(Stdio::piped()))?;
        let mut input = child.stdin.take().expect("the stream is piped");
        // Git stops reading at the first missing object.
        let write = async move { input.write_all(lines.as_bytes()).await.ok() };
        let (_, found) = tokio::join!(write, output(child, 0, times().answer));
        if found.is_ok() { Ok(path) } else { self.with_refs(remote, sha).await }
    }

    async fn fetch(&self, remote: &Remote, sha: &str, missing: Missing) -> Result<(), HostError> {
        let lock = self.locks.lock(&self.name(remote)).await;
        let (source, mirror, wanted) = (remote.clone(), self.path(remote), sha.to_owned());
        let has_room = self.has_room.clone();
        // The fetch outlives a caller that gives up, because a large repository would otherwise never arrive.
        let fetching = tokio::spawn(async move {
            let _lock = lock;
            let fetch = Fetch { remote: &source, mirror: &mirror, has_room };
            let fetched = match missing {
                Missing::Commit => fetch.commit(&wanted).await,
                Missing::Refs => fetch.refs(&wanted).await,
            };
            match fetched {
                // A killed git leaves its locks behind, so the next call starts anew.
                Err(error) if error.to_string().contains("File exists") => {
                    delete(&mirror).await.and(Err(error))
                }
                fetched => fetched,
            }
        });
        fetching.await.map_err(|error| unavailable(format!("git did not finish: {error}")))?
    }

    pub(super) async fn keep(&self, repositories: &[(u64, String)]) {
        let Ok(mut entries) = tokio::fs::read_dir(&self.folder).await else { return };
        let kept: HashSet<_> = repositories
            .iter()
            .flat_map(|(id, url)| [id.to_string(), digest(&[url])])
            .map(|name| self.folder.join(name))
            .collect();
        while let Ok(Some(entry)) = entries.next_entry().await {
            if !kept.contains(&entry.path())
                && let Err(error) = delete(&entry.path()).await
            {
                tracing::warn!(%error, "the copy of a removed repository remains");
            }
        }
    }

    pub(super) fn path(&self, remote: &Remote) -> PathBuf {
        self.folder.join(self.name(remote))
    }

    fn name(&self, remote: &Remote) -> String {
        self.name.clone().unwrap_or_else(|| digest(&[&remote.clone_url]))
    }
}

pub(super) async fn has_commit(mirror: &Path, sha: &str) -> bool {
    read(mirror, &["cat-file", "-e", &format!("{sha}^{{commit}}")]).await.is_ok()
}

async fn delete(path: &Path) -> Result<(), HostError> {
    match tokio::fs::remove_dir_all(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(unavailable(format!("{} cannot be deleted: {error}", path.display())))
        }
        _ => Ok(()),
    }
}

pub(super) fn git() -> Command {
    let mut command = Command::new("git");
    command.current_dir("/").env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
    command.envs([("LC_ALL", "C"), ("GIT_LITERAL_PATHSPECS", "1")]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// The token is passed in a variable, which keeps it off the disk and out of the process list.
pub(super) fn git_for(remote: &Remote) -> Command {
    let mut command = git();
    command.envs([("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh"), ("GIT_TERMINAL_PROMPT", "0")]);
    command.envs([("SSH_ASKPASS", "false"), ("SSH_ASKPASS_REQUIRE", "force")]);
    if !remote.token.is_empty() {
        let login = STANDARD.encode(format!("{}:{}", remote.kind.git_user(), remote.token));
        command.env("ORC_GIT_HEADER", format!("Authorization: Basic {login}"));
        command.args(["--config-env=http.extraHeader=ORC_GIT_HEADER", "-c", "http.followRedirects=false"]);
    }
    command
}

pub(super) async fn read(mirror: &Path, arguments: &[&str]) -> Result<Vec<u8>, HostError> {
    whole_output(git().env("GIT_DIR", mirror).args(arguments)).await
}

pub(super) async fn whole_output(command: &mut Command) -> Result<Vec<u8>, HostError> {
    let bytes = output(spawn(command)?, BODY_BYTES_MAX, times().answer).await?;
    if bytes.len() > BODY_BYTES_MAX {
        return Err(HostError::Invalid(
            "the output of git is larger than 16 MiB: reduce the number of refs or files".to_owned(),
        ));
    }
    Ok(bytes)
}

pub(super) fn spawn(command: &mut Command) -> Result<Child, HostError> {
    command
        .spawn()
        .map_err(|error| unavailable(format!("git cannot be started ({error}): install it on every node")))
}

/// Cuts the output one byte after `bytes_max`.
pub(super) async fn output(
    mut child: Child,
    bytes_max: usize,
    limit: Duration,
) -> Result<Vec<u8>, HostError> {
    let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).expect("both streams are piped");
    let ended =
        async { tokio::try_join!(head(stdout, bytes_max + 1), head(stderr, FILE_BYTES_MAX), child.wait()) };
    let ended = timeout(limit, ended).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let (bytes, errors, status) =
        ended.map_err(|error| unavailable(format!("git did not finish: {error}")))?;
    if status.success() || bytes.len() > bytes_max {
        return Ok(bytes);
    }
    let cause = one_line(String::from_utf8_lossy(&errors).trim(), ERROR_LENGTH_MAX);
    let says = |texts: &[&str]| texts.iter().any(|text| cause.contains(text));
    Err(if says(&["Authentication failed", "could not read Username"]) {
        HostError::Token(format!("git cannot sign in ({cause}): give a token that may read the repository"))
    } else if says(&["does not appear to be a git repository", "' not found"]) {
        HostError::NotFound(format!("git finds no repository ({cause}): the address must work on every node"))
    } else {
        unavailable(format!("git failed: {cause}"))
    })
}

async fn head(stream: impl AsyncRead + Unpin, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(bytes_max as u64).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

fn records(bytes: &[u8], end: u8) -> impl Iterator<Item = &str> {
    bytes.split(move |byte| *byte == end).filter_map(|record| str::from_utf8(record).ok())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) const HISTORY: &str = "git init -b main
        git config user.name Ann && git config user.email a@example.test
        mkdir -p .orc/parts && echo a > .orc/ci.yaml && echo b > .orc/parts/b && git add . && git commit -m One
        git tag -a v1 -m v1 && git mv .orc/parts/b ä && git commit -m Two -m Why";

    /// Runs a script in a new folder, which the caller deletes.
    pub(in super::super) async fn repository(script: &str) -> (PathBuf, Remote) {
        let folder = std::env::temp_dir().join(uuid::Uuid::new_v4().to_string());
        std::fs::create_dir(&folder).unwrap();
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", script])
            .current_dir(&folder)
            .env_clear()
            .env("PATH", std::env::var("PATH").unwrap());
        assert!(shell.output().await.unwrap().status.success());
        let ((path, api_url, token), clone_url) = (Default::default(), folder.display().to_string());
        (
            folder,
            Remote {
                kind: HostKind::Git,
                path,
                clone_url,
                api_url,
                token,
                app_id: None,
                is_polling: false,
                agent_fork: None,
                linear: None,
            },
        )
    }

    #[tokio::test]
    async fn a_folder_is_read_through_a_copy_that_goes_with_its_repository() {
        let (folder, remote) = repository(HISTORY).await;
        let mirrors = Mirrors::new(folder.join("mirrors"), Arc::new(|| true));

        let Heads { default_branch, refs } = heads(&remote, &["refs/"]).await.unwrap();
        let (first, last) = (&refs["refs/tags/v1"], &refs["refs/heads/main"]);
        assert_eq!(default_branch.as_deref(), Some("main"));
        let branch =
            Heads { default_branch: None, refs: [("refs/heads/main".to_owned(), last.clone())].into() };
        assert_eq!(heads(&remote, &["refs/heads/main"]).await.unwrap(), branch);
        assert_eq!(heads(&remote, &[]).await.unwrap().default_branch, default_branch);
        let begun = async {
            while !mirrors.path(&remote).exists() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = begun => {}
            fetched = mirrors.with_commit(&remote, last) => assert!(fetched.is_ok()),
        }
        drop(mirrors.locks.lock(&mirrors.name(&remote)).await);
        read(&mirrors.path(&remote), &["cat-file", "-e", last]).await.expect("an abandoned fetch goes on");
        assert_eq!(mirrors.commit(&remote, last).await.unwrap().message, "Two");
        assert_eq!(mirrors.files(&remote, first, ".orc/").await.unwrap(), [".orc/ci.yaml"]);
        assert_eq!(mirrors.file(&remote, last, "ä").await, Ok(Some(b"b\n".to_vec())));
        assert_eq!(mirrors.file(&remote, last, ".orc").await, Ok(None));
        assert_eq!(
            mirrors.changed_paths(&remote, first, last).await.unwrap().unwrap(),
            [".orc/parts/b", "ä"]
        );
        assert_eq!(mirrors.changed_paths(&remote, &"1".repeat(40), last).await, Ok(None));
        let copy = mirrors.with_refs(&remote, last).await.unwrap();
        assert!(has_commit(&copy, "v1").await && !copy.join("refs/tags/v1").exists(), "the refs are packed");
        for kept in [vec![(1, remote.clone_url.clone())], Vec::new()] {
            mirrors.keep(&kept).await;
            assert_eq!(mirrors.path(&remote).exists(), !kept.is_empty());
        }
        delete(&folder).await.unwrap();
    }

    #[tokio::test]
    async fn a_commit_comes_without_refs_unless_the_server_refuses_its_id() {
        for (protocol, has_tag) in [(2, false), (0, true)] {
            let script = format!(
                "{HISTORY} && git rev-parse HEAD >wanted && git commit --allow-empty -m Three
                git init --bare copy && git -C copy config protocol.version {protocol}"
            );
            let (folder, remote) = repository(&script).await;
            let mirrors = Mirrors::new(folder.clone(), Arc::new(|| true));
            std::fs::rename(folder.join("copy"), mirrors.path(&remote)).unwrap();
            let sha = std::fs::read_to_string(folder.join("wanted")).unwrap();

            let copy = mirrors.with_commit(&remote, sha.trim()).await.unwrap();
            assert_eq!(has_commit(&copy, "v1").await, has_tag);
            read(&copy, &["gc", "--quiet", "--prune=now"]).await.unwrap();
            assert!(has_commit(&copy, sha.trim()).await);
            mirrors.with_refs(&remote, sha.trim()).await.unwrap();
            assert!(has_commit(&copy, "v1").await);
            delete(&folder).await.unwrap();
        }
    }
}
