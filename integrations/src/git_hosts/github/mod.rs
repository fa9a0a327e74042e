//! GitHub shows a run as a commit status if the bridge has a token, and as a check if it is a GitHub App.

mod app;
mod checks;
pub(super) mod statuses;
mod summary;

use reqwest::Url;

use super::host::Api;

pub(super) use app::{App, Renewal};
pub(super) use checks::Checks;

pub(super) fn repository_url(api: &Api, repository: &str, path: &[&str]) -> Url {
    api.url_of(["repos"].into_iter().chain(repository.split('/')).chain(path.iter().copied()))
}
