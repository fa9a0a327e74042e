//! The entry point of the fuzz target `credential`.

use orc_api::credential::{self, Credential, Kind};
use orc_domain::TokenId;
use warp::http::{HeaderMap, HeaderValue, header};

use super::authenticate::presented;
use crate::http::remote::Remote;

/// Reads each line as an `Authorization` header and as a cookie. Also reads the bytes as the body of a
/// credential with a correct checksum, which a fuzzer would not find.
pub fn credential(bytes: &[u8]) {
    for name in [header::AUTHORIZATION, header::COOKIE] {
        let values = bytes.split(|byte| *byte == b'\n').filter_map(|line| HeaderValue::from_bytes(line).ok());
        let headers: HeaderMap = values.take(100).map(|value| (name.clone(), value)).collect();
        for is_tls in [false, true] {
            if let Ok(Some(text)) =
                presented(&headers, Remote::new([127, 0, 0, 1].into(), None, is_tls, false))
            {
                check(text);
            }
        }
    }
    check(&credential::compose(Kind::Token, &String::from_utf8_lossy(bytes)));
}

/// Every credential that a node accepts must have an id, and redaction must find all of its text.
fn check(text: &str) {
    let found: Vec<&str> = credential::find(text).map(|range| &text[range]).collect();
    if let Some(parsed) = Credential::parse(text) {
        assert_eq!(found, [text]);
        assert!(parsed.id().parse::<TokenId>().is_ok() && parsed.body().ends_with(parsed.suffix()));
    }
}
