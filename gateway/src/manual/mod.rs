//! `/docs/`: serves the manual as web pages. The `type` URL of an error links to that error's row in the
//! error reference.

pub mod openapi;

use std::{sync::Arc, time::Duration};

use orc_api::{ManualQuery, codes};
use orc_services::manual::anchor;
use warp::http::{StatusCode, header};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

const ERRORS: &str = "/docs/reference/errors";
/// The content security policy of the manual. Its pages run no scripts and load only its pictures.
const POLICY: &str = "default-src 'none'; img-src 'self'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'";

/// `GET /docs/`
pub async fn contents(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query = call.added_query::<ManualQuery>()?.q.filter(|query| !query.trim().is_empty());
    let Some(query) = query else { return show(&gateway, "README") };
    let busy = || Refusal::new(codes::LIMIT_EXCEEDED, "this node is busy with other searches");
    let results = gateway.manual_search.page(gateway.manual, query).await;
    results.map(web_page).ok_or_else(|| busy().retry_after(Duration::from_secs(1)))
}

/// `GET /docs/{page}`
pub async fn page(gateway: Arc<Gateway>, call: Call) -> Answered {
    let wanted = call.param("page")?;
    if let Some(png) = gateway.manual.picture(&wanted) {
        return Ok(Reply::bytes("image/png", png.into()));
    }
    show(&gateway, wanted.trim_end_matches('/').trim_end_matches(".md"))
}

fn show(gateway: &Gateway, wanted: &str) -> Answered {
    let unknown = || Refusal::not_found(format!("the manual has no page `{wanted}`")).hint("GET /docs/");
    let moved = || gateway.manual.moved(wanted).as_deref().map(redirect);
    gateway.manual.page(wanted).map(web_page).or_else(moved).ok_or_else(unknown)
}

fn web_page(html: String) -> Reply {
    Reply::bytes("text/html; charset=utf-8", html.into()).header(header::CONTENT_SECURITY_POLICY, POLICY)
}

fn redirect(place: &str) -> Reply {
    Reply::nothing().status(StatusCode::FOUND).header(header::LOCATION, place)
}

/// `GET /docs/problems/{code}`: redirects the `type` URL of an error to the error reference.
pub async fn problem(_: Arc<Gateway>, call: Call) -> Answered {
    let place = format!("{ERRORS}#{}", anchor(&call.param("code")?));
    Ok(redirect(&place))
}
