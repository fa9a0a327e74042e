//! Fetches submodules directly from their addresses. A commit chooses these, so they never get the host's token.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use orc_client::TaskCtx;
use reqwest::Url;

use super::git;
use crate::process::{self, Folder, Program};

const SUBMODULES_MAX: usize = 1000;
const NETWORK_VARIABLES: [&str; 7] =
    ["http_proxy", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY", "GIT_SSL_CAINFO", "SSH_AUTH_SOCK"];

pub(super) struct Submodules<'a> {
    pub(super) ctx: &'a TaskCtx,
    /// The address of the repository.
    pub(super) origin: &'a str,
    pub(super) depth: u32,
    /// Whether the keys and the git configuration of the worker's user are out of the step's reach.
    pub(super) is_isolated: bool,
    /// Git runs on the worker's own network, so a fork must not choose the host.
    pub(super) is_of_fork: bool,
}

impl Submodules<'_> {
    /// Goes down one level at a time, because each level names further addresses. Returns the submodules' folders.
    pub(super) async fn fetch(&self, root: &Path) -> io::Result<Vec<PathBuf>> {
        let mut fetched = Vec::new();
        let (mut open, home) = (vec![root.to_owned()], Folder::new().map_err(io::Error::other)?);
        for _ in 0..SUBMODULES_MAX {
            let Some(folder) = open.pop() else { return Ok(fetched) };
            fetched.extend((folder != root).then(|| folder.clone()));
            if !folder.join(".gitmodules").exists() {
                continue;
            }
            git::run(&folder, &["submodule", "init"]).await?;
            self.check(&git::run(&folder, &["config", "--local", "--list", "-z"]).await?)?;
            self.update(&folder, &home).await?;
            let index = git::run(&folder, &["ls-files", "--stage", "-z"]).await?;
            let links = git::entries(&index).filter(|entry| entry.starts_with(b"160000 "));
            let names = links.filter_map(|entry| entry.splitn(2, |byte| *byte == b'\t').nth(1));
            open.extend(names.map(|name| folder.join(OsStr::from_bytes(name))));
        }
        Err(io::Error::other(format!("a repository must have fewer than {SUBMODULES_MAX} submodules")))
    }

    pub(super) fn check(&self, config: &[u8]) -> io::Result<()> {
        let config = String::from_utf8_lossy(config);
        let settings =
            config.split('\0').filter_map(|setting| setting.strip_prefix("submodule.")?.split_once('\n'));
        let own = Url::parse(self.origin).ok().map(|url| url.origin().ascii_serialization() + "/");
        for (_, url) in settings.filter(|(name, _)| self.is_isolated && name.ends_with(".url")) {
            let is_other_allowed = !self.is_of_fork && url.starts_with("https://");
            if !is_other_allowed && !own.as_ref().is_some_and(|own| url.starts_with(own)) {
                let rule = match self.is_of_fork {
                    true => "a fork may use only the repository's host",
                    false => "a worker without `--allow run` needs https://, or the repository's host",
                };
                return Err(io::Error::other(format!("the submodule at {url} is refused: {rule}")));
            }
        }
        Ok(())
    }

    async fn update(&self, folder: &Path, home: &Folder) -> io::Result<()> {
        let mut argv = vec!["git", "-c", "core.hooksPath=/dev/null"];
        let mut env: Vec<(OsString, OsString)> = NETWORK_VARIABLES
            .iter()
            .filter_map(|name| Some((name.into(), std::env::var_os(name)?)))
            .collect();
        env.push(("GIT_TERMINAL_PROMPT".into(), "0".into()));
        env.push(("GIT_ALLOW_PROTOCOL".into(), "http:https:ssh:git".into()));
        if self.is_isolated {
            argv.extend(["-c", "http.followRedirects=false"]);
            env.extend([("HOME".into(), home.path().into()), ("GIT_CONFIG_NOSYSTEM".into(), "1".into())]);
        }
        let depth = format!("--depth={}", self.depth);
        argv.extend(["submodule", "--quiet", "update", "--jobs=4"]);
        argv.extend((self.depth > 0).then_some(depth.as_str()));
        let program = Program {
            argv: argv.into_iter().map(OsString::from).collect(),
            dir: Some(folder.to_owned()),
            scrubbed: true,
            credentials: crate::credentials::among(env.iter().cloned()),
            env,
            output_bytes: process::TAIL_BYTES,
            ..Program::default()
        };
        let ended = Box::pin(process::run(program, self.ctx, home)).await;
        let Some(failure) = ended.map_or_else(|stopped| Some(stopped.error), |finished| finished.failure())
        else {
            return Ok(());
        };
        Err(io::Error::other(format!(
            "a submodule cannot be fetched. A private one needs git credentials of the worker's user, and a \
             worker with `--allow run`. Git ended with {}",
            failure.message
        )))
    }
}
