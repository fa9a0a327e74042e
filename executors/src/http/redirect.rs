//! Builds the next request after a redirect. Custom headers and the body may contain credentials, so they are
//! never sent to another origin. The redirect policy of `reqwest` would remove only standard headers such as
//! `Authorization`.

use orc_client::TaskError;
use reqwest::header::{
    ACCEPT, ACCEPT_LANGUAGE, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, LOCATION, RANGE,
    USER_AGENT,
};
use reqwest::{Method, Request, Response, Url};

/// Only these request headers are kept in a redirect to another origin.
const PUBLIC_HEADERS: [HeaderName; 4] = [ACCEPT, ACCEPT_LANGUAGE, RANGE, USER_AGENT];

/// The address that a response redirects to, if any.
pub(super) fn target(response: &Response) -> Option<Url> {
    let redirects = matches!(response.status().as_u16(), 301..=303 | 307 | 308);
    let location = response.headers().get(LOCATION).filter(|_| redirects)?;
    response.url().join(&String::from_utf8_lossy(location.as_bytes())).ok()
}

pub(super) fn follow(mut request: Request, status: u16, target: Url) -> Result<Request, TaskError> {
    let (from, to) = (request.url().scheme(), target.scheme());
    if to != "https" && to != from {
        return Err(refused(&format!("it leads from {from} to {to}")));
    }
    // Keep the method after a 301. If a POST were turned into a GET, it would succeed but have no effect.
    let method = request.method();
    if (status == 303 && method != Method::HEAD) || (status == 302 && method == Method::POST) {
        *request.method_mut() = Method::GET;
        *request.body_mut() = None;
        for name in [CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE] {
            request.headers_mut().remove(name);
        }
    }
    if target.origin() != request.url().origin() {
        if request.body().is_some() {
            let origin = target.origin().ascii_serialization();
            return Err(refused(&format!(
                "it would send the body to {origin}. If that is right, change `url`"
            )));
        }
        let public = request.headers().iter().filter(|(name, _)| PUBLIC_HEADERS.contains(name));
        *request.headers_mut() = public.map(|(name, value)| (name.clone(), value.clone())).collect();
    }
    *request.url_mut() = target;
    Ok(request)
}

pub(super) fn refused(why: &str) -> TaskError {
    TaskError::permanent("REDIRECT_REFUSED", format!("a redirect was not followed: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirected_post_keeps_its_credentials_within_the_origin() {
        for (status, target, expected) in [
            (301, "https://a.test/new", Some(("POST", true))),
            (308, "https://a.test:443/new", Some(("POST", true))),
            (302, "https://a.test/new", Some(("GET", true))),
            (303, "https://b.test/", Some(("GET", false))),
            (303, "https://a.test:8443/", Some(("GET", false))),
            (307, "https://b.test/", None),
            (303, "http://a.test/", None),
            (303, "ftp://a.test/", None),
        ] {
            let mut request = Request::new(Method::POST, "https://a.test/".parse().expect("an address"));
            request.headers_mut().insert("x-key", 1.into());
            *request.body_mut() = Some("body".into());
            let next = follow(request, status, target.parse().expect("an address")).ok();
            let sent =
                next.as_ref().map(|next| (next.method().as_str(), next.headers().contains_key("x-key")));
            assert_eq!(sent, expected, "{status} {target}");
        }
    }
}
