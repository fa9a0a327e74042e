//! Fetches submodules. A commit chooses their addresses, so those without a grant are fetched directly, and never get
//! the host's token.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use orc_client::TaskCtx;
use reqwest::Url;

use super::{git, granted::Grant, store::Store};
use crate::process::{self, Folder, Program};

const SUBMODULES_MAX: usize = 1000;
const NETWORK_VARIABLES: [&str; 7] =
    ["http_proxy", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY", "GIT_SSL_CAINFO", "SSH_AUTH_SOCK"];

pub(super) struct Submodules<'a> {
    pub(super) ctx: &'a TaskCtx,
    /// The address of the repository.
    pub(super) origin: &'a str,
    pub(super) grant: Option<&'a Grant>,
    pub(super) depth: u32,
    /// Whether the keys and the git configuration of the worker's user are out of the step's reach.
    pub(super) is_isolated: bool,
    /// Git runs on the worker's own network, so a fork must not choose the host.
    pub(super) is_of_fork: bool,
}

impl Submodules<'_> {
    /// Goes down one level at a time, because each level names further addresses. Returns the submodules' folders.
    pub(super) async fn fetch(&self, root: &Path, store: &Store) -> io::Result<Vec<PathBuf>> {
        let mut fetched = Vec::new();
        let (mut open, home) = (vec![root.to_owned()], Folder::new().map_err(io::Error::other)?);
        for _ in 0..SUBMODULES_MAX {
            let Some(folder) = open.pop() else { return Ok(fetched) };
            fetched.extend((folder != root).then(|| folder.clone()));
            if !folder.join(".gitmodules").exists() {
                continue;
            }
            git::run(&folder, &["submodule", "init"]).await?;
            let links = links(&folder).await?;
            if let Some(grant) = self.grant.filter(|grant| !grant.patterns.is_empty()) {
                Box::pin(grant.fetch(self.ctx, &folder, &links, self.depth, store)).await?;
            }
            self.check(&git::run(&folder, &["config", "--local", "--list", "-z"]).await?)?;
            self.update(&folder, &home).await?;
            open.extend(links.keys().map(|place| folder.join(place)));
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
                let advice = self.advice();
                return Err(io::Error::other(format!("the submodule at {url} is refused: {rule}. {advice}")));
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
            "a submodule cannot be fetched. {}. Git ended with {}",
            self.advice(),
            failure.message
        )))
    }

    fn advice(&self) -> &'static str {
        match self.grant {
            _ if self.is_of_fork => "A fork gets no private submodule",
            Some(_) => {
                "A private one needs `orc repo set REPO --grant-submodules OWNER/NAME`, or on another host git \
                 credentials of the worker's user and a worker with `--allow run`"
            }
            None => {
                "A private one needs git credentials of the worker's user, and a worker with `--allow run`"
            }
        }
    }
}

/// The folders of a repository's submodules, with their commits.
pub(super) async fn links(folder: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let index = git::run(folder, &["ls-files", "--stage", "-z"]).await?;
    let link = |entry: &[u8]| {
        let sha = entry.strip_prefix(b"160000 ")?.split(|byte| *byte == b' ').next()?;
        let place = entry.splitn(2, |byte| *byte == b'\t').nth(1)?;
        Some((PathBuf::from(OsStr::from_bytes(place)), String::from_utf8_lossy(sha).into_owned()))
    };
    Ok(git::entries(&index).filter_map(link).collect())
}
