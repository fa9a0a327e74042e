//! Serves the OpenAPI document, which a test of `orc-api` writes from the types of the API.

use std::sync::Arc;

use bytes::Bytes;
use orc_api::headers;

use crate::{
    Gateway,
    http::{
        call::Call,
        reply::{Answered, Reply},
    },
};

static DOCUMENT: &[u8] = include_bytes!("../../../api/openapi.json");

/// `GET /openapi.json`
pub async fn document(_: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::bytes(headers::JSON, Bytes::from_static(DOCUMENT)))
}
