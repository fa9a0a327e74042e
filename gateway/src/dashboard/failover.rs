//! Lets a page continue with other nodes when its own node fails. This applies only if the browser calls a
//! node at the address that the node advertises. Under any other name, a proxy chooses the node, and the
//! members' addresses may belong to other machines in the browser's network.

use warp::http::{HeaderMap, header};

use crate::{Gateway, http::remote::Remote, settings::canonical_origin};

const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "x-forwarded-host"];
/// Two spellings of one host. A page uses its own spelling for all nodes, because cookies belong to a name.
const LOOPBACK_NAME: &str = "://localhost";
const LOOPBACK_ADDRESS: &str = "://127.0.0.1";

impl Gateway {
    /// The origins of the other members, or `None` if the browser did not call the address of a member.
    pub(super) fn other_origins(&self, headers: &HeaderMap, remote: Remote) -> Option<Vec<String>> {
        // A proxy may have replaced `Host` with the node's address.
        if PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)) {
            return None;
        }
        let host = headers.get(header::HOST)?.to_str().ok()?;
        other_origins(&self.cluster.replica().http_addresses(), host, remote.is_tls)
    }

    /// Whether the request comes from a page that another member has served. The schemes must be the same,
    /// because a network can change a page that came without TLS.
    pub(crate) fn is_from_member(&self, headers: &HeaderMap, remote: Remote) -> bool {
        let Some(origin) = headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok()) else {
            return false;
        };
        let others = self.other_origins(headers, remote).unwrap_or_default();
        others.iter().any(|other| is_same(other, origin))
    }
}

fn other_origins(members: &[String], host: &str, is_tls: bool) -> Option<Vec<String>> {
    let scheme = if is_tls { "https" } else { "http" };
    let origin = |address: &str| canonical_origin(&format!("{scheme}://{address}"));
    let page = origin(host)?;
    let (own, others): (Vec<_>, Vec<_>) =
        members.iter().filter_map(|address| origin(address)).partition(|member| is_same(member, &page));
    let spelled = |other: String| match [LOOPBACK_NAME, LOOPBACK_ADDRESS]
        .into_iter()
        .find(|host| has_host(&page, host))
    {
        Some(host) => with_loopback_as(&other, host),
        None => other,
    };
    (!own.is_empty()).then(|| others.into_iter().map(spelled).collect())
}

fn is_same(left: &str, right: &str) -> bool {
    with_loopback_as(left, LOOPBACK_NAME) == with_loopback_as(right, LOOPBACK_NAME)
}

fn with_loopback_as(origin: &str, spelling: &str) -> String {
    match [LOOPBACK_NAME, LOOPBACK_ADDRESS].into_iter().find(|host| has_host(origin, host)) {
        Some(host) => origin.replacen(host, spelling, 1),
        None => origin.to_owned(),
    }
}

fn has_host(origin: &str, host: &str) -> bool {
    origin.split_once(host).is_some_and(|(_, port)| port.is_empty() || port.starts_with(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_learns_the_other_members_only_at_the_address_of_a_member() {
        let local = "127.0.0.1:7420 127.0.0.1:7421 127.0.0.12:7422";
        for (members, host, is_tls, expected) in [
            (local, "127.0.0.1:7420", false, Some("http://127.0.0.1:7421 http://127.0.0.12:7422")),
            (local, "LocalHost:7421", false, Some("http://localhost:7420 http://127.0.0.12:7422")),
            (local, "127.0.0.12:7422", true, Some("https://127.0.0.1:7420 https://127.0.0.1:7421")),
            (local, "localhost:7422", false, None),
            (local, "orc.example.com", false, None),
            (local, "127.0.0.1:7420\"><script>", false, None),
            ("localhost:1 localhost:2", "127.0.0.1:1", false, Some("http://127.0.0.1:2")),
            ("a.test:443 B.test:443", "a.test", true, Some("https://b.test")),
            ("a.test:1", "a.test:1", false, Some("")),
            ("a.test:1 b.test;script-src:1 [';']:1 [::1]:2", "a.test:1", false, Some("http://[::1]:2")),
        ] {
            let members: Vec<String> = members.split(' ').map(str::to_owned).collect();
            let others = other_origins(&members, host, is_tls).map(|others| others.join(" "));
            assert_eq!(others.as_deref(), expected, "{host}");
        }
    }
}
