//! `/ui/`: serves the dashboard. Its files contain no data of the cluster, so they need no credential. The
//! page has its own router, so every path that names no file gets the page.

mod failover;
mod files;
mod links;

use std::sync::Arc;

use orc_api::paths;
use warp::http::{HeaderMap, Method, StatusCode, header};

use crate::{
    Gateway,
    http::{
        call::Call,
        remote::Remote,
        reply::{Answered, Reply},
    },
};
use files::File;
pub use files::Files;
pub use links::Links;

const PAGE: &str = "index.html";
/// The parts of the page that the node fills in.
const BASE: &str = r#"<base href="/ui/""#;
const NODES: &str = r#"<meta name="orc-nodes" content="""#;

/// `GET /ui/` and `GET /ui/{path}`
pub(crate) async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let path = call.path.strip_prefix(paths::UI).unwrap_or_default();
    if path == PAGE || !files::is_file_name(path) {
        return page(&gateway, &call).await;
    }
    // A browser can also open an SVG file as a page of its own.
    Ok(gateway
        .dashboard
        .get(path)
        .await?
        .reply(&call.headers)
        .header(header::CONTENT_SECURITY_POLICY, &policy(&[])))
}

async fn page(gateway: &Gateway, call: &Call) -> Answered {
    let others = gateway.other_origins(&call.headers, call.caller.remote());
    let base = gateway.base(others.is_some());
    let others = others.unwrap_or_default();
    // Origins and the public URL have no characters that are special in HTML or in a policy.
    let html = String::from_utf8_lossy(gateway.dashboard.get(PAGE).await?.content())
        .replacen(BASE, &format!(r#"<base href="{base}""#), 1)
        .replacen(NODES, &format!(r#"<meta name="orc-nodes" content="{}""#, others.join(" ")), 1);
    let reply = File::new(PAGE, html.into()).reply(&call.headers);
    Ok(reply.header(header::CONTENT_SECURITY_POLICY, &policy(&others)))
}

/// The content security policy of a page that may also call the nodes at these origins.
fn policy(others: &[String]) -> String {
    let others: String = others.iter().flat_map(|origin| [" ", origin]).collect();
    format!(
        "default-src 'self'; connect-src 'self'{others}; img-src 'self' data:; object-src 'none'; \
         base-uri 'self'; form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    )
}

/// `GET /ui`
pub(crate) async fn add_slash(gateway: Arc<Gateway>, call: Call) -> Answered {
    Ok(gateway.redirect_to_dashboard(&call.headers, call.caller.remote()))
}

/// Whether a browser opens the node's bare address. For other clients, there is nothing at `/`.
pub(crate) fn is_visit_of_root(method: &Method, path: &str, headers: &HeaderMap) -> bool {
    path == "/"
        && [Method::GET, Method::HEAD].contains(method)
        && files::accepts(headers, &header::ACCEPT, "text/html")
}

impl Gateway {
    pub(crate) fn redirect_to_dashboard(&self, headers: &HeaderMap, remote: Remote) -> Reply {
        let base = self.base(self.other_origins(headers, remote).is_some());
        Reply::nothing().status(StatusCode::FOUND).header(header::LOCATION, &base)
    }

    /// The path of the dashboard as the browser sees it. A proxy may have removed a prefix.
    fn base(&self, is_called_directly: bool) -> String {
        format!("{}{}", if is_called_directly { "" } else { self.links.prefix() }, paths::UI)
    }
}
