//! Settings for browser access: the web origins whose pages may call a node, and the host names that requests
//! may use. The gateway's guard enforces them.

use std::net::{IpAddr, Ipv6Addr};

use warp::http::Uri;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Browsers {
    /// Origins whose pages have the same access as any other client.
    pub origins: Vec<String>,
    /// The host names that are accepted in addition to IP addresses and `localhost`. `None` accepts every
    /// name.
    pub hosts: Option<Vec<String>>,
}

/// Returns an origin in the form that browsers send: lower case, without the scheme's default port. `None` if
/// the text is not an origin.
pub fn canonical_origin(text: &str) -> Option<String> {
    let uri: Uri = text.to_ascii_lowercase().parse().ok()?;
    let (scheme, authority) = (uri.scheme_str()?, uri.authority()?);
    let host = authority.host();
    let has_path = uri.path_and_query().is_some_and(|path| !["", "/"].contains(&path.as_str()));
    let is_ipv6 = host.starts_with('[') && host.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok();
    if has_path || (!is_ipv6 && host_name(host).is_none()) {
        return None;
    }
    let port = match authority.as_str().strip_prefix(host)? {
        "" => None,
        port => Some(port.strip_prefix(':')?.parse::<u16>().ok()?),
    };
    match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => Some(format!("{scheme}://{host}")),
        (_, Some(port)) => Some(format!("{scheme}://{host}:{port}")),
    }
}

/// Returns a host name in lower case, without a trailing dot.
pub fn host_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_host = !name.is_empty() && (name.bytes().all(fits) || name.parse::<IpAddr>().is_ok());
    is_host.then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_written_as_browsers_write_them() {
        for (text, expected) in [
            ("http://localhost:5173", "http://localhost:5173"),
            ("HTTPS://CI.Example.com:443/", "https://ci.example.com"),
            ("http://[::1]:80", "http://[::1]"),
            ("https://ci.example.com:80", "https://ci.example.com:80"),
            ("chrome-extension://abcdef", "chrome-extension://abcdef"),
        ] {
            assert_eq!(canonical_origin(text).as_deref(), Some(expected), "{text}");
        }
        for text in [
            "null",
            "*",
            "localhost:5173",
            "//localhost",
            "http://",
            "http://*.example.com",
            "http://a:b",
            "http://a:70000",
            "http://a:",
            "http://user@a",
            "http://a/page",
            "http://a, http://b",
        ] {
            assert_eq!(canonical_origin(text), None, "{text}");
        }
    }
}
