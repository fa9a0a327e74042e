//! Calls every route with every kind of credential. Each answer must be 401, 403 or anything else, as the
//! list in `routes.rs` says. Each test prints its number of cases.

mod fixture;
mod routes;
mod transport;

use fixture::{Caller, Fixture, Headers, bearer};
use routes::Route;
use transport::{Request, Transport};

/// A caller, its connection, and the headers that it sends with each call.
type Line<'a> = (&'a Caller, Transport, Headers);

#[tokio::test]
async fn every_route_checks_every_credential_over_https() {
    let fixture = Fixture::start("on").await;
    check(&fixture, "on", https(&fixture), &routes::all()).await;
}

#[tokio::test]
async fn head_needs_the_same_as_get() {
    let fixture = Fixture::start("on").await;
    let reads = routes::all().into_iter().filter(|route| route.method == "GET");
    let heads: Vec<Route> = reads.map(|route| Route { method: "HEAD", ..route }).collect();
    check(&fixture, "on", https(&fixture), &heads).await;
}

#[tokio::test]
async fn a_call_has_the_rights_of_its_channel() {
    check_channels("on").await;
}

#[tokio::test]
async fn with_open_access_only_the_access_routes_refuse() {
    check_channels("open").await;
}

#[tokio::test]
async fn while_observing_only_the_access_routes_refuse() {
    check_channels("observe").await;
}

#[tokio::test]
async fn a_call_with_its_own_credential_gains_nothing_from_its_channel() {
    let fixture = Fixture::start("on").await;
    let (address, admin) = (&fixture.cluster.nodes[0].address, bearer(&fixture.cluster.admin_token));
    let mut lines = Vec::new();
    for caller in fixture.callers.iter().filter(|caller| !caller.headers.is_empty()) {
        let channel = Transport::channel(address, &admin).await.expect("an admin may open a channel");
        lines.push((caller, channel, caller.headers.clone()));
    }
    check(&fixture, "on", lines, &routes::all()).await;
}

#[tokio::test]
async fn no_spelling_of_a_path_avoids_the_check() {
    let fixture = Fixture::start("on").await;
    let (address, seq) = (&fixture.cluster.nodes[0].address, fixture.last_seq().await);
    let mut cases = 0;
    for caller in &fixture.callers {
        let mut transport = match caller.label.as_str() {
            "no credential" => Transport::Verbatim(address.clone()),
            label if label == "metrics" || caller.limit == Some(fixture::BEYOND) => {
                Transport::channel(address, &caller.headers).await.expect("a channel")
            }
            _ => continue,
        };
        for route in routes::all().iter().filter(|route| refusal("on", route, caller).is_some()) {
            let mut request = request(&fixture, route, &caller.headers);
            for target in spellings(&request.target) {
                request.target = target;
                let status = transport.status(&request).await;
                let is_refused = matches!(status, Some(400 | 401 | 403..=405));
                assert!(is_refused, "{} {} by {}: {status:?}", route.method, request.target, caller.label);
                cases += 1;
            }
        }
    }
    assert_eq!(fixture.changes_since(seq).await, [""; 0]);
    println!("matrix: {cases} cases");
}

/// Without this, the other tests could find no change merely because their calls are malformed.
#[tokio::test]
async fn the_refused_calls_do_change_the_state_when_an_admin_makes_them() {
    let fixture = Fixture::start("on").await;
    let (mut transport, mut effective) = (Transport::Https(fixture.cluster.admin(0)), 0);
    for route in routes::all().iter().filter(|route| route.method != "GET") {
        let seq = fixture.last_seq().await;
        let status = transport.status(&request(&fixture, route, &Vec::new())).await;
        let has_body = !matches!(route.body(), "" | "{}");
        assert!(!(has_body && matches!(status, Some(400 | 422))), "the body of {} is wrong", route.target);
        effective += usize::from(!fixture.changes_since(seq).await.is_empty());
    }
    assert!(effective >= 30, "only {effective} calls changed something");
    println!("matrix: {effective} calls change the state");
}

/// The status with which the call must be refused, or `None` if it must reach its handler.
fn refusal(mode: &str, route: &Route, caller: &Caller) -> Option<u16> {
    let is_always_checked = matches!(route.needs, "admin" | "identified" | "token");
    if route.needs == "open" || (mode != "on" && !is_always_checked) {
        return None;
    }
    let Some(covers) = caller.covers else { return Some(401) };
    let is_allowed = match route.needs {
        "any" | "identified" => true,
        "token" => caller.has_token(),
        needs => {
            needs.split('|').any(|need| covers.contains(need))
                && caller.limit.is_none_or(|letter| route.limits.contains(letter))
        }
    };
    (!is_allowed).then_some(403)
}

fn https(fixture: &Fixture) -> Vec<Line<'_>> {
    let client = fixture.cluster.anonymous(0);
    fixture
        .callers
        .iter()
        .map(|caller| (caller, Transport::Https(client.clone()), caller.headers.clone()))
        .collect()
}

async fn check_channels(mode: &str) {
    let fixture = Fixture::start(mode).await;
    let mut lines = Vec::new();
    for caller in &fixture.callers {
        let opened = Transport::channel(&fixture.cluster.nodes[0].address, &caller.headers).await;
        let expected = (mode == "on" && caller.covers.is_none()).then_some(&401);
        assert_eq!(opened.as_ref().err(), expected, "{}", caller.label);
        lines.extend(opened.map(|channel| (caller, channel, Vec::new())));
    }
    check(&fixture, mode, lines, &routes::all()).await;
}

/// First makes all calls that must be refused, and checks that they changed nothing. Then makes the others.
async fn check(fixture: &Fixture, mode: &str, mut lines: Vec<Line<'_>>, routes: &[Route]) {
    let seq = fixture.last_seq().await;
    for must_refuse in [true, false] {
        let mut wrong = Vec::new();
        for route in routes {
            for (caller, transport, headers) in &mut lines {
                let expected = refusal(mode, route, caller);
                if expected.is_some() != must_refuse {
                    continue;
                }
                let request = request(fixture, route, headers);
                let status =
                    transport.status(&if must_refuse { request } else { harmless(request, route) }).await;
                let is_right = match status {
                    Some(401 | 403 | 500) => status == expected,
                    Some(_) => !must_refuse,
                    // Signing out closes the session's channel, possibly before the answer.
                    None => !must_refuse && (route.method, route.target) == ("DELETE", "access/session"),
                };
                if !is_right {
                    wrong.push(format!(
                        "{} {} by {}: {status:?}, not {expected:?}",
                        route.method, route.target, caller.label
                    ));
                }
            }
        }
        assert!(
            wrong.is_empty(),
            "{} wrong answers:\n{}",
            wrong.len(),
            wrong[..wrong.len().min(30)].join("\n")
        );
        if must_refuse {
            assert_eq!(fixture.changes_since(seq).await, [""; 0]);
        }
    }
    println!("matrix: {} cases with {} credentials", routes.len() * lines.len(), lines.len());
}

fn request(fixture: &Fixture, route: &Route, headers: &Headers) -> Request {
    let (target, body) = (fixture.fill(&route.absolute()), fixture.fill(route.body()));
    Request { method: route.method, target, headers: headers.clone(), body }
}

/// Makes a write fail in its handler, so that the next caller finds the same objects. The body stays valid
/// where the check of a limit may read it.
fn harmless(mut request: Request, route: &Route) -> Request {
    request.headers.push(("idempotency-key", "k".repeat(256)));
    if route.limits == "-" && !request.body.is_empty() {
        request.body = "[".to_owned();
    }
    request
}

fn spellings(target: &str) -> [String; 11] {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let (folder, last) = path.rsplit_once('/').expect("a path");
    let paths = [
        format!("/{path}"),
        format!("{path}/"),
        format!("{path};x"),
        format!("{folder}//{last}"),
        format!("{folder}/./{last}"),
        format!("{folder}%2F{last}"),
        format!("{folder}/%{:02X}{}", last.as_bytes()[0], &last[1..]),
        format!("{folder}/{}", last.to_uppercase()),
        path.to_uppercase(),
        format!("/healthz/..{path}"),
        format!("/docs/%2E%2E{path}"),
    ];
    paths.map(|path| path + query)
}
