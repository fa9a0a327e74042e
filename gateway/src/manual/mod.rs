//! `/docs/`: serves the manual as web pages. The `type` URL of an error links to that error's row in the
//! error reference.

pub mod openapi;

use std::sync::Arc;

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
const POLICY: &str = "default-src 'none'; img-src 'self'; style-src 'unsafe-inline'; frame-ancestors 'none'";

/// `GET /docs/`
pub async fn contents(gateway: Arc<Gateway>, _: Call) -> Answered {
    show(&gateway, "README")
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
    let html = gateway.manual.page(wanted).ok_or_else(unknown)?;
    Ok(Reply::bytes("text/html; charset=utf-8", html.into()).header(header::CONTENT_SECURITY_POLICY, POLICY))
}

/// `GET /docs/problems/{code}`: redirects the `type` URL of an error to the error reference.
pub async fn problem(_: Arc<Gateway>, call: Call) -> Answered {
    let place = format!("{ERRORS}#{}", anchor(&call.param("code")?));
    Ok(Reply::nothing().status(StatusCode::FOUND).header(header::LOCATION, &place))
}
