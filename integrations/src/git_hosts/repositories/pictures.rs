//! Downloads the pictures that people have attached to an issue. The text only names them. Each address of a request is
//! built here or comes from the host, so a stranger's link leads no token anywhere.

use orc_internal::git_host::{HostError, Picture};
use reqwest::{
    Client, Method, RequestBuilder,
    header::{ACCEPT, HeaderMap},
};
use serde_json::Value;

use super::{
    checkout::download,
    rest::{Need, Repository},
};
use crate::{git_hosts::commit::Service, http};

impl Repository<'_> {
    pub(super) async fn pictures(
        &self,
        http: &Client,
        number: u64,
        text: &str,
    ) -> Result<Vec<Picture>, HostError> {
        let addresses = Picture::addresses(text, |address| id_in(self.service, address).is_some());
        let page = match self.service {
            Service::GitHub if !addresses.is_empty() => self.rendered(number).await?,
            _ => String::new(),
        };
        let mut all = Vec::new();
        for address in addresses {
            let id = id_in(self.service, address).expect("the test has passed");
            let request = match self.service {
                Service::Gitea => {
                    let root = self.remote.api_url.trim_end_matches("/api/v1");
                    format!("{root}/attachments/{id}")
                        .parse()
                        .ok()
                        .map(|url| self.account.request(Method::GET, url))
                }
                Service::GitHub => signed_address(&page, id).map(|address| http.get(address)),
                Service::GitLab => {
                    let path: Vec<&str> = ["uploads"].into_iter().chain(id.split('/')).collect();
                    Some(self.account.request(Method::GET, self.url(&path, &[])))
                }
            };
            all.push(Picture { address: address.to_owned(), content: fetch(http, request).await? });
        }
        Ok(all)
    }

    /// Only GitHub's HTML has the addresses of a private repository's pictures.
    async fn rendered(&self, number: u64) -> Result<String, HostError> {
        let (number, mut page) = (number.to_string(), String::new());
        let format: HeaderMap = [(ACCEPT, "application/vnd.github.full+json".parse().expect("it is ASCII"))]
            .into_iter()
            .collect();
        for url in [
            self.url(&["issues", &number], &[]),
            self.url(&["issues", &number, "comments"], &[("per_page", "100")]),
        ] {
            let request = self.account.request(Method::GET, url).headers(format.clone());
            let answer = self.account.api.send(&self.account.budget, request).await;
            let answer = answer.map_err(|failure| self.explain(Need::Issues, failure))?;
            let parts = answer.as_array().map_or(std::slice::from_ref(&answer), Vec::as_slice);
            page.extend(parts.iter().map(|part| &part["body_html"]).filter_map(Value::as_str));
        }
        Ok(page)
    }
}

/// The inner error says why the picture is left out.
pub(crate) async fn fetch(
    http: &Client,
    request: Option<RequestBuilder>,
) -> Result<Result<Vec<u8>, String>, HostError> {
    let Some(request) = request else { return Ok(Err("the tracker does not show it".to_owned())) };
    let response = download(http, request).await?;
    let status = response.status();
    if status.is_server_error() {
        return Err(super::unavailable(format!("the store of pictures answers {status}")));
    }
    if !status.is_success() {
        return Ok(Err(format!("the tracker answers {status}")));
    }
    let bytes = http::body(response, Picture::BYTES_MAX + 1).await;
    let bytes = bytes.map_err(|error| super::unavailable(http::describe(error)))?;
    Ok(if bytes.len() > Picture::BYTES_MAX { Err("it is larger than 5 MiB".to_owned()) } else { Ok(bytes) })
}

/// The part of an address that names an attachment.
fn id_in(service: Service, address: &str) -> Option<&str> {
    let is_id = |id: &str| {
        (32..=36).contains(&id.len()) && id.bytes().all(|sign| sign.is_ascii_hexdigit() || sign == b'-')
    };
    match service {
        Service::Gitea => address.rsplit_once("attachments/").map(|(_, id)| id).filter(|id| is_id(id)),
        Service::GitHub => {
            address.rsplit_once("/user-attachments/assets/").map(|(_, id)| id).filter(|id| is_id(id))
        }
        Service::GitLab => {
            let (_, id) = address.rsplit_once("/uploads/")?;
            let (secret, name) = id.split_once('/')?;
            (is_id(secret) && super::is_inside(name) && !name.contains('/')).then_some(id)
        }
    }
}

/// GitHub gives each other picture the address of its proxy as `src`, and escapes the quotes of a text.
fn signed_address(page: &str, id: &str) -> Option<String> {
    let tags = page.split("<img ").skip(1).filter_map(|tag| tag.split('>').next());
    let mut sources =
        tags.filter_map(|tag| Some(format!(" {tag}").split(" src=\"").nth(1)?.split('"').next()?.to_owned()));
    sources.find(|source| source.contains(id)).map(|source| source.replace("&amp;", "&"))
}

/// Checks that no link of the text leads a request out of the folder of attachments.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_pictures(text: &str) {
    for service in [Service::Gitea, Service::GitHub, Service::GitLab] {
        for id in Picture::addresses(text, |_| true).into_iter().filter_map(|word| id_in(service, word)) {
            assert!(id.split('/').all(|part| !["", ".", ".."].contains(&part)), "{id}");
            signed_address(text, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "3c6d0696-1907-45d3-ab4d-5923fd003236";

    #[test]
    fn only_the_id_of_an_attachment_is_taken_from_a_text() {
        let text = format!(
            "![a](http://other.test/attachments/{ID}) <img src=\"attachments/{ID}/../x\"> /attachments/.."
        );
        let found = Picture::addresses(&text, |address| id_in(Service::Gitea, address).is_some());
        assert_eq!(
            found.iter().map(|address| id_in(Service::Gitea, address)).collect::<Vec<_>>(),
            [Some(ID)]
        );
        assert_eq!(id_in(Service::GitLab, &format!("/uploads/{ID}/..")), None);
    }

    #[test]
    fn the_original_address_of_a_proxied_picture_is_not_read() {
        let page = format!(
            "<img data-canonical-src=\"http://inner.test/{ID}\" src=\"https://proxy.test/1\"><img src=\"https://store.test/{ID}?a&amp;b\">"
        );
        assert_eq!(signed_address(&page, ID), Some(format!("https://store.test/{ID}?a&b")));
    }
}
