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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;
    use crate::http::routes::ROUTES;

    #[test]
    fn the_document_has_every_route_and_no_other() {
        let document: Value = serde_json::from_slice(DOCUMENT).expect("the document is JSON");
        let mut documented = BTreeSet::new();
        for (path, operations) in document["paths"].as_object().expect("the document has paths") {
            let methods = operations.as_object().expect("a path has operations").keys();
            documented.extend(methods.map(|method| (method.to_uppercase(), path.clone())));
        }
        let served = crate::endpoints().map(|(method, path)| (method.to_owned(), path.replace("{*", "{")));
        let differing: Vec<_> = documented.symmetric_difference(&served.collect()).cloned().collect();
        assert_eq!(differing, [], "describe each route in api/src/openapi/operations");
    }

    #[test]
    fn calls_that_a_full_node_refuses_have_the_status_507() {
        let document: Value = serde_json::from_slice(DOCUMENT).expect("the document is JSON");
        for route in ROUTES {
            for endpoint in route.endpoints.iter().filter(|endpoint| endpoint.adds_data) {
                let operation = &document["paths"][route.template][endpoint.method.as_str().to_lowercase()];
                assert!(operation["responses"]["507"].is_object(), "{} {}", endpoint.method, route.template);
            }
        }
    }
}
