//! Reads other repositories of the same host with a repository's token, as far as its grant names them.

use orc_api::ReadRepository;
use orc_domain::{
    GitOrigin, HostKind, Rejection, Repository, RepositoryRejection, RepositorySettings, Rights,
};
use orc_internal::{
    git_host::{HostError, Remote, Transfer},
    submodules::is_granted,
};

use super::{Repositories, RepositoryError};

impl Repositories {
    pub(super) async fn read_submodule(
        &self,
        repository: &Repository,
        git: &GitOrigin,
        path: &str,
        request: &ReadRepository,
    ) -> Result<Box<dyn Transfer>, RepositoryError> {
        let clone_url = granted_address(repository, git, path, request)
            .map_err(|reason| Rejection::from(RepositoryRejection::Untrusted(reason.into())))?;
        // With the repository's own `path`, a GitHub App never uses its installation for another owner.
        let remote = Remote { clone_url, ..self.remote(repository)? };
        match self.hosts()?.read(&remote, &git.sha, request).await {
            Err(HostError::Permission(_)) => {
                let name = &repository.name;
                let message = format!(
                    "the token of {name} cannot read {path}: check that it was not renamed, and give the token or \
                     the GitHub App access to it"
                );
                Err(HostError::NotFound(message).into())
            }
            answer => Ok(answer?),
        }
    }
}

/// The address in front of the paths of the host's repositories. A plain repository has none.
pub fn host_address(settings: &RepositorySettings) -> Option<&str> {
    let address = settings.clone_url.strip_suffix(".git")?.strip_suffix(&*settings.path)?;
    (settings.host != HostKind::Git && address.ends_with('/')).then_some(address)
}

/// The error says why the request is refused.
fn granted_address(
    repository: &Repository,
    git: &GitOrigin,
    path: &str,
    request: &ReadRepository,
) -> Result<String, String> {
    let (name, settings) = (&repository.name, &repository.settings);
    // Only GitLab has subgroups. On other hosts, a longer path leads to a page of the repository.
    let is_repository = settings.host == HostKind::GitLab || path.split('/').count() == 2;
    let is_allowed = is_repository && is_granted(Rights::of(git, Some(repository)).submodules(), path);
    match host_address(settings).filter(|_| is_allowed) {
        Some(_) if request.lfs.is_some() => {
            Err("a grant does not cover the LFS files of a submodule".to_owned())
        }
        Some(host) => Ok(format!("{host}{path}.git")),
        None if git.is_fork() => Err("a fork may not read a private submodule".to_owned()),
        None => Err(format!(
            "{name} may not read `{path:.255}`: allow it with `orc repo set {name} --grant-submodules PATTERN`"
        )),
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::{Grants, Sealed, Timestamp, Trust};

    use super::*;

    fn repository(host: HostKind) -> Repository {
        let settings = RepositorySettings {
            host,
            clone_url: "https://git.test/git/acme/shop.git".into(),
            path: "acme/shop".into(),
            grants: Grants { submodules: vec!["acme/*".into(), "acme/*/*".into()], ..Grants::default() },
            ..RepositorySettings::default()
        };
        Repository {
            name: "shop".into(),
            id: 0,
            settings,
            credentials: Sealed { key_id: "key".into(), bytes: Vec::new() },
            version: 1,
            created_at: Timestamp::default(),
            updated_at: Timestamp::default(),
        }
    }

    #[test]
    fn the_token_goes_only_to_granted_repositories_of_its_host() {
        for (host, trust, path, expected) in [
            (HostKind::Gitea, Trust::Branch, "acme/lib", "https://git.test/git/acme/lib.git"),
            (HostKind::GitLab, Trust::Trusted, "acme/a/b", "https://git.test/git/acme/a/b.git"),
            (HostKind::Gitea, Trust::Trusted, "acme/a/b", "--grant-submodules"),
            (HostKind::Gitea, Trust::Trusted, "other/lib", "--grant-submodules"),
            (HostKind::GitLab, Trust::Trusted, "acme/../lib", "--grant-submodules"),
            (HostKind::Git, Trust::Trusted, "acme/lib", "--grant-submodules"),
            (HostKind::Gitea, Trust::Fork, "acme/lib", "a fork may not"),
        ] {
            let git = GitOrigin { trust, has_granted_submodules: true, ..GitOrigin::default() };
            let found = granted_address(&repository(host), &git, path, &ReadRepository::default());
            let (Ok(text) | Err(text)) = &found;
            assert!(text.contains(expected), "{path}: {text}");
        }
    }

    #[test]
    fn a_grant_covers_no_large_files() {
        let (git, mut request) = (
            GitOrigin { trust: Trust::Trusted, has_granted_submodules: true, ..GitOrigin::default() },
            ReadRepository::default(),
        );
        request.lfs = Some(orc_api::LfsObject::default());
        assert!(granted_address(&repository(HostKind::Gitea), &git, "acme/lib", &request).is_err());
    }
}
