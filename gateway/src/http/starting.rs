//! Answers requests while the node starts and has no state yet. The answers say that the node is alive but
//! not ready. Joining a cluster or reading a long log takes a while, and clients must not hang in the
//! meantime.

use std::{convert::Infallible, future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use orc_api::{Problem, codes, headers, paths};
use orc_runtime::net::TcpListener;
use tokio::{task::JoinSet, time::timeout};
use warp::{
    http::{Method, StatusCode, header},
    reply::Response,
};

use crate::{
    http::{acceptor::Acceptor, encryption::Encryption, guard::Guard, reply::Reply, sse},
    settings::Browsers,
};

/// The maximum number of open connections.
const CONNECTIONS_MAX: usize = 64;

/// Answers requests until the future is dropped. Every answer closes its connection.
pub async fn run(
    socket: &TcpListener,
    header_timeout: Duration,
    browsers: Browsers,
    encryption: &Encryption,
) -> Infallible {
    let (guard, mut acceptor) = (Arc::new(Guard::new(browsers)), Acceptor::default());
    let mut connections = JoinSet::new();
    loop {
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
            continue;
        }
        let (stream, _) = tokio::select! {
            accepted = acceptor.next(socket) => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let guard = guard.clone();
        let handler = service_fn(move |request: Request<Incoming>| {
            let mut response = respond(&request);
            guard.share(guard.listed(request.headers()), response.headers_mut());
            ready(Ok::<_, Infallible>(response))
        });
        let encryption = encryption.clone();
        let connection = async move {
            let stream = encryption.negotiate(stream, header_timeout).await.ok()?;
            let mut http = http1::Builder::new();
            http.header_read_timeout(None).keep_alive(false);
            http.serve_connection(TokioIo::new(stream), handler).await.ok()
        };
        // A connection error is ignored, because it affects only that connection's client.
        connections.spawn(timeout(header_timeout, connection));
    }
}

fn respond(request: &Request<Incoming>) -> Response {
    if request.uri().path() == paths::HEALTHZ {
        return Response::new(Bytes::from_static(b"ok\n").into());
    }
    if request.method() == Method::GET && sse::is_event_source(request.headers()) {
        return sse::retry_later().into_response();
    }
    let mut problem = Problem::new(codes::NO_LEADER, "this node is still starting");
    (problem.retryable, problem.executed) = (true, Some(false));
    problem.instance = request.uri().path().to_owned();
    let body = serde_json::to_vec(&problem).expect("a problem has string keys, so it serializes");
    let reply = Reply::bytes(headers::PROBLEM_JSON, body.into()).status(StatusCode::SERVICE_UNAVAILABLE);
    reply.header(header::RETRY_AFTER, "1").into_response()
}
