//! The setting `public-url`: the address at which people reach the cluster with a browser.

use std::net::IpAddr;

use super::{canonical_origin, host_name};

/// An HTTP URL with no characters that are special in HTML, in a header or in a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicUrl {
    origin: String,
    /// The origin while access is on.
    secured_origin: String,
    /// Has no slash at its end.
    path: String,
}

impl PublicUrl {
    /// Reads a URL such as `https://example.com/orc`.
    pub fn parse(text: &str) -> Option<PublicUrl> {
        let (scheme, rest) = text.trim_end_matches('/').split_once("://")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let is_plain = |segment: &str| {
            !["", ".", ".."].contains(&segment)
                && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~%".contains(&byte))
        };
        let origin = canonical_origin(&format!("{scheme}://{authority}"))?;
        let is_http = origin.starts_with("http://") || origin.starts_with("https://");
        (is_http && !authority.contains('#') && path.split('/').skip(1).all(is_plain)).then(|| PublicUrl {
            secured_origin: origin.clone(),
            origin,
            path: path.to_owned(),
        })
    }

    /// The default for a node that advertises `address`, a `host:port`. It uses HTTPS only where the node
    /// requires it, because browsers warn about the certificates that a cluster issues.
    pub fn of_node(address: &str, offers_tls: bool) -> PublicUrl {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let scheme = if offers_tls && !is_loopback { "https" } else { "http" };
        PublicUrl {
            origin: format!("http://{address}"),
            secured_origin: format!("{scheme}://{address}"),
            path: String::new(),
        }
    }

    /// The host, unless it is an IPv6 address.
    pub fn host_name(&self) -> Option<String> {
        host_name(self.origin.split(':').nth(1)?.trim_start_matches('/'))
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// The URL of a path of the node.
    pub(crate) fn join(&self, path: &str, is_access_on: bool) -> String {
        let origin = if is_access_on { &self.secured_origin } else { &self.origin };
        format!("{origin}{}{path}", self.path)
    }
}

/// Whether a text is an `http://` or `https://` URL.
pub fn is_http_url(text: &str) -> bool {
    text.parse::<warp::http::Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_url_is_an_origin_and_a_plain_path() {
        for (text, expected) in [
            ("https://Orc.example.com:443/", Some("https://orc.example.com/ui/")),
            ("http://[::1]:8080/Tools/orc/", Some("http://[::1]:8080/Tools/orc/ui/")),
            ("orc.example.com", None),
            ("ftp://a.test", None),
            ("https://ann@a.test", None),
            ("https://a.test?a=1", None),
            ("https://a.test#a", None),
            ("https://a.test//b.test", None),
            ("https://a.test/a/../b", None),
            ("https://a.test/\"><script>", None),
        ] {
            assert_eq!(
                PublicUrl::parse(text).map(|url| url.join("/ui/", true)).as_deref(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn the_default_uses_https_only_where_the_node_requires_it() {
        for (address, offers_tls, is_access_on, scheme) in [
            ("orc-1:7420", true, true, "https"),
            ("orc-1:7420", true, false, "http"),
            ("orc-1:7420", false, true, "http"),
            ("127.0.0.1:7420", true, true, "http"),
            ("[::1]:7420", true, true, "http"),
        ] {
            let url = PublicUrl::of_node(address, offers_tls).join("", is_access_on);
            assert_eq!(url, format!("{scheme}://{address}"));
        }
    }
}
