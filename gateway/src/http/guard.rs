//! Protects a node from cross-site requests, which a web page sends through its visitor's browser. Browsers
//! let any page send requests, and only prevent the page from reading the answers. The guard therefore
//! accepts writes and WebSockets only from the pages of the cluster's nodes and from origins that the
//! configuration allows. Other clients are unaffected, because only browsers send these headers.

use std::{borrow::Cow, net::IpAddr};

use orc_api::{codes, paths};
use warp::http::{HeaderMap, HeaderName, HeaderValue, Method, header};

use crate::{
    Gateway,
    http::{problem::Refusal, remote::Remote, reply::Reply},
    settings::{Browsers, canonical_origin},
};

/// The header in which browsers say how the requesting page and the requested host are related.
pub const FETCH_SITE: &str = "sec-fetch-site";
/// The name by which containers reach the machine they run on.
const DOCKER_HOST: &str = "host.docker.internal";
/// Seconds for which a browser caches the answer to a preflight request.
const PREFLIGHT_AGE: &str = "3600";

/// Admits or refuses requests by their headers.
pub struct Guard(Browsers);

/// A page of another origin that may call the node.
pub struct AllowedPage {
    origin: HeaderValue,
    /// Another node of the cluster has served the page. Only such a page may use the session cookie.
    is_member: bool,
}

impl Gateway {
    /// Returns the requesting page, if it has another origin and may call this node.
    pub(super) fn allowed_page(&self, headers: &HeaderMap, remote: Remote) -> Option<AllowedPage> {
        let origin = headers.get(header::ORIGIN)?;
        if is_of_another_site(headers) && self.is_from_member(headers, remote) {
            return Some(AllowedPage { origin: origin.clone(), is_member: true });
        }
        self.guard.listed(headers)
    }
}

impl Guard {
    pub fn new(browsers: Browsers) -> Guard {
        Guard(browsers)
    }

    /// Refuses a request that a web page is not allowed to make. For a CORS preflight request from an allowed
    /// origin, returns the preflight response.
    pub fn check(
        &self,
        route: &str,
        method: &Method,
        headers: &HeaderMap,
        page: Option<&AllowedPage>,
    ) -> Result<Option<Reply>, Refusal> {
        // Skip the `Host` check for webhooks, because they may arrive through a tunnel that has its own host
        // name. Their signature authenticates them better than a host name could.
        if route != paths::HOOK {
            self.check_host(headers)?;
        }
        if page.is_some() {
            return Ok(preflight(method, headers));
        }
        let only_reads =
            [Method::GET, Method::HEAD].contains(method) && !headers.contains_key(header::UPGRADE);
        if only_reads || !is_of_another_site(headers) { Ok(None) } else { Err(foreign_page(headers)) }
    }

    /// Returns the requesting page, if the configuration allows its origin.
    pub fn listed(&self, headers: &HeaderMap) -> Option<AllowedPage> {
        if self.0.origins.is_empty() {
            return None;
        }
        let origin = value(headers, header::ORIGIN)?;
        let known = self.0.origins.iter().find(|known| **known == *origin)?;
        Some(AllowedPage { origin: known.parse().ok()?, is_member: false })
    }

    /// Adds the CORS headers that let a page from an allowed origin read the answer, which must have all its
    /// other headers. Also tells caches that answers differ by origin.
    pub fn share(&self, page: Option<AllowedPage>, answer: &mut HeaderMap) {
        if page.is_some() || !self.0.origins.is_empty() {
            answer.append(header::VARY, HeaderValue::from_static("origin"));
        }
        let Some(AllowedPage { origin, is_member }) = page else { return };
        let mut exposed = HeaderValue::from_static("*");
        if is_member {
            // Browsers ignore `*` in the answer to a request with cookies. The server adds `date` later.
            let names: Vec<&str> = answer.keys().map(HeaderName::as_str).chain(["date"]).collect();
            exposed = names.join(", ").parse().expect("the names of headers are valid in a value");
            answer.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        answer.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }

    /// Rejects unknown host names to prevent DNS rebinding. In such an attack, the owner of a website points
    /// its host name to this machine. The browser then treats the website and the node as the same origin.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(names) = &self.0.hosts else { return Ok(()) };
        let Some(host) = value(headers, header::HOST) else { return Ok(()) };
        let name = without_port(&host).to_ascii_lowercase();
        // Subdomains of `localhost` are safe from DNS rebinding, because browsers resolve them without a DNS
        // server.
        let is_local = name == "localhost" || name.ends_with(".localhost") || name == DOCKER_HOST;
        if is_local || is_address(&name) || names.contains(&name) {
            return Ok(());
        }
        let detail = format!(
            "this node does not answer under the name `{name}`: any website can point a name to this machine"
        );
        Err(Refusal::new(codes::FORBIDDEN, detail).hint(format!(
            "call the node by its IP address or as localhost; if the name is yours, start the node with --hosts {name}"
        )))
    }
}

/// Builds the response to a CORS preflight request from an allowed origin. Returns `None` if the request is
/// not a preflight request.
fn preflight(method: &Method, headers: &HeaderMap) -> Option<Reply> {
    let wanted = value(headers, header::ACCESS_CONTROL_REQUEST_METHOD)?;
    if *method != Method::OPTIONS {
        return None;
    }
    let with = value(headers, header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
    let reply = Reply::nothing().header(header::ACCESS_CONTROL_ALLOW_METHODS, &wanted);
    let reply = reply.header(header::ACCESS_CONTROL_ALLOW_HEADERS, &with);
    Some(reply.header(header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_AGE))
}

/// Whether the request comes from a page whose origin is not the node's.
fn is_of_another_site(headers: &HeaderMap) -> bool {
    if let Some(site) = value(headers, const { HeaderName::from_static(FETCH_SITE) }) {
        return !["same-origin", "none"].contains(&&*site);
    }
    // Fall back to comparing `Origin` with `Host`. Browsers omit `Sec-Fetch-Site` for WebSockets and for
    // plain HTTP requests to other machines, and old browsers never send it.
    let Some(origin) = value(headers, header::ORIGIN) else { return false };
    let own = || {
        let (scheme, host) = (origin.split_once("://")?.0, value(headers, header::HOST)?);
        canonical_origin(&format!("{scheme}://{host}"))
    };
    canonical_origin(&origin).is_none_or(|origin| own() != Some(origin))
}

fn foreign_page(headers: &HeaderMap) -> Refusal {
    let origin = value(headers, header::ORIGIN).and_then(|origin| canonical_origin(&origin));
    let (page, advice) = match origin {
        Some(origin) => {
            (format!("a web page of {origin}"), format!("start every node with --browser-origins {origin}"))
        }
        None => (
            "a web page of another or unknown origin".to_owned(),
            "serve it by HTTP and list its origin in --browser-origins of every node".to_owned(),
        ),
    };
    let detail =
        format!("{page} made this call: only the node's own pages may change something or open a WebSocket");
    Refusal::new(codes::FORBIDDEN, detail).hint(format!(
        "if you trust the page, {advice}; a program should send neither Origin nor Sec-Fetch-Site"
    ))
}

/// Returns the value of a header. An empty header counts as missing. The values of a repeated header are
/// joined with commas, which yields a value that the guard never accepts.
fn value(headers: &HeaderMap, name: HeaderName) -> Option<Cow<'_, str>> {
    let mut values = headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
    let first = values.next()?;
    let all = values.fold(first, |all, next| format!("{all}, {next}").into());
    (!all.is_empty()).then_some(all)
}

/// The host of `host:port`. The trailing dot of a host name is removed.
fn without_port(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, _)) if !authority.ends_with(']') => host,
        Some(_) | None => authority,
    };
    host.strip_suffix('.').unwrap_or(host)
}

fn is_address(host: &str) -> bool {
    let inside = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    inside.unwrap_or(host).parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTED: &str = "https://ci.example.com";

    /// The guard of a node that can be reached only from this machine.
    fn local() -> Guard {
        Guard::new(Browsers { origins: vec![LISTED.to_owned()], hosts: Some(vec!["orc.test".to_owned()]) })
    }

    /// The guard of a node that can be reached from other machines under any name.
    fn open() -> Guard {
        Guard::new(Browsers::default())
    }

    /// The outcome for a request, given as its method and headers.
    fn outcome(guard: &Guard, route: &str, method: &str, headers: &str) -> &'static str {
        let mut map = HeaderMap::new();
        for line in headers.split('|').map(str::trim).filter(|line| !line.is_empty()) {
            let (name, value) = line.split_once(':').expect("a name and a value");
            let name = HeaderName::from_bytes(name.as_bytes()).expect("a name");
            map.append(name, value.trim().parse().expect("a value"));
        }
        match guard.check(route, &method.parse().expect("a method"), &map, guard.listed(&map).as_ref()) {
            Ok(None) => "passes",
            Ok(Some(_)) => "is answered",
            Err(refusal) if refusal.detail().contains("under the name") => "has a foreign host",
            Err(_) => "has a foreign page",
        }
    }

    fn check(guard: &Guard, table: &[(&str, &str, &str)]) {
        for (method, headers, expected) in table {
            assert_eq!(outcome(guard, paths::RUNS, method, headers), *expected, "{method} {headers}");
        }
    }

    #[test]
    fn programs_pass() {
        let table = [
            ("POST", "host: 127.0.0.1:7420", "passes"),
            ("POST", "host: localhost:7420 | content-type: text/plain", "passes"),
            ("DELETE", "", "passes"),
            ("GET", "host: 127.0.0.1:7420 | upgrade: websocket", "passes"),
            ("OPTIONS", "host: 127.0.0.1:7420", "passes"),
            // A request from Node.js
            ("POST", "host: 127.0.0.1:7420 | sec-fetch-mode: cors", "passes"),
            // A request from a WebSocket library that sets `Origin` to the address it connects to
            ("GET", "host: 127.0.0.1:7420 | upgrade: websocket | origin: http://127.0.0.1:7420", "passes"),
            ("POST", "host: 127.0.0.1:7420 | origin:", "passes"),
        ];
        check(&local(), &table);
        check(&open(), &table);
    }

    #[test]
    fn pages_of_other_sites_may_only_read() {
        let table = [
            ("GET", "host: 127.0.0.1:7420 | sec-fetch-site: cross-site | origin: http://a.test", "passes"),
            ("HEAD", "host: 127.0.0.1:7420 | origin: http://a.test", "passes"),
            ("POST", "host: 127.0.0.1:7420 | sec-fetch-site: cross-site", "has a foreign page"),
            ("PUT", "host: 127.0.0.1:7420 | sec-fetch-site: same-site", "has a foreign page"),
            ("POST", "host: 127.0.0.1:7420 | sec-fetch-site: new-word", "has a foreign page"),
            (
                "POST",
                "host: 127.0.0.1:7420 | sec-fetch-site: none | sec-fetch-site: cross-site",
                "has a foreign page",
            ),
            ("POST", "host: 127.0.0.1:7420 | origin: http://a.test:7420", "has a foreign page"),
            ("DELETE", "host: 127.0.0.1:7420 | origin: http://127.0.0.1:7421", "has a foreign page"),
            ("POST", "host: 127.0.0.1:7420 | origin: http://localhost:7420", "has a foreign page"),
            ("POST", "host: 127.0.0.1:7420 | origin: null", "has a foreign page"),
            ("POST", "host: null | origin: null", "has a foreign page"),
            ("POST", "origin: http://a.test", "has a foreign page"),
            ("POST", "host: a b | origin: http://a b", "has a foreign page"),
            (
                "POST",
                "host: 127.0.0.1:7420 | origin: http://127.0.0.1:7420 | origin: http://a.test",
                "has a foreign page",
            ),
            (
                "GET",
                "host: 127.0.0.1:7420 | upgrade: websocket | origin: http://a.test",
                "has a foreign page",
            ),
            ("OPTIONS", "host: 127.0.0.1:7420 | origin: http://a.test", "has a foreign page"),
            (
                "OPTIONS",
                "host: 127.0.0.1 | origin: http://a.test | access-control-request-method: PUT",
                "has a foreign page",
            ),
        ];
        check(&open(), &table);
    }

    #[test]
    fn pages_of_the_node_itself_may_do_everything() {
        let table = [
            (
                "POST",
                "host: 127.0.0.1:7420 | sec-fetch-site: same-origin | origin: http://127.0.0.1:7420",
                "passes",
            ),
            ("POST", "host: 127.0.0.1:7420 | sec-fetch-site: same-origin | origin: null", "passes"),
            ("POST", "host: 127.0.0.1:7420 | sec-fetch-site: none", "passes"),
            ("GET", "host: [::1]:7420 | upgrade: websocket | origin: http://[::1]:7420", "passes"),
            ("POST", "host: Orc.Example.com | origin: http://orc.example.com", "passes"),
            ("POST", "host: orc.example.com:80 | origin: http://orc.example.com", "passes"),
            // A request to a node behind a proxy that terminates TLS
            ("POST", "host: orc.example.com | origin: https://orc.example.com", "passes"),
            ("POST", "host: orc.example.com:443 | origin: https://orc.example.com", "passes"),
            ("POST", "host: orc.example.com:80 | origin: https://orc.example.com", "has a foreign page"),
        ];
        check(&open(), &table);
    }

    #[test]
    fn a_local_node_answers_only_under_names_that_no_website_has() {
        let (passes, foreign) = ("passes", "has a foreign host");
        for (host, expected) in [
            ("127.0.0.1", passes),
            ("10.1.2.3:7420", passes),
            ("[::1]:7420", passes),
            ("[::1]", passes),
            ("localhost:7420", passes),
            ("LocalHost.:7420", passes),
            ("orc.localhost", passes),
            ("host.docker.internal:7420", passes),
            ("orc.test", passes),
            ("ORC.test.:1", passes),
            ("", passes),
            ("a.test:7420", foreign),
            ("a.orc.test", foreign),
            ("localhost.a.test", foreign),
            ("notlocalhost", foreign),
            ("127.0.0.1.a.test", foreign),
            ("a.test | host: 127.0.0.1", foreign),
            ("127.0.0.1 | host: 127.0.0.1", foreign),
            ("[::1", foreign),
            (":7420", foreign),
        ] {
            for method in ["GET", "POST"] {
                let headers = format!("host: {host} | sec-fetch-site: same-origin");
                assert_eq!(outcome(&local(), paths::RUNS, method, &headers), expected, "{method} {host}");
                assert_eq!(outcome(&open(), paths::RUNS, method, &headers), passes, "{method} {host}");
            }
        }
        assert_eq!(outcome(&local(), paths::HOOK, "POST", "host: tunnel.test"), passes);
    }

    #[test]
    fn listed_pages_are_let_in_with_a_preflight() {
        let table = [
            (
                "POST",
                "host: localhost | origin: https://ci.example.com | sec-fetch-site: cross-site",
                "passes",
            ),
            ("GET", "host: localhost | origin: https://ci.example.com | upgrade: websocket", "passes"),
            (
                "OPTIONS",
                "host: localhost | origin: https://ci.example.com | access-control-request-method: PUT",
                "is answered",
            ),
            ("OPTIONS", "host: localhost | origin: https://ci.example.com", "passes"),
            ("POST", "host: a.test | origin: https://ci.example.com", "has a foreign host"),
            ("POST", "host: localhost | origin: http://ci.example.com", "has a foreign page"),
            ("POST", "host: localhost | origin: https://ci.example.com.a.test", "has a foreign page"),
        ];
        check(&local(), &table);
    }
}
