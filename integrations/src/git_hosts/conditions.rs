//! Repeats a read on the condition that its answer has changed. GitHub does not count the answer 304 against a quota,
//! and the caller still gets a current answer.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use reqwest::{
    Method, Request, StatusCode,
    header::{ACCEPT, ETAG, HeaderMap, IF_NONE_MATCH, LINK},
};
use serde::de::IgnoredAny;
use tokio::time::Instant;

const KEPT_FOR: Duration = Duration::from_secs(600);
const COUNT_MAX: usize = 5_000;
const BYTES_MAX: usize = 32 << 20;
/// A full page stays the same when the list gets a further one.
const FULL_PAGE: usize = 100;

pub(super) type Download = (StatusCode, HeaderMap, Vec<u8>);

/// The last answer to each read, and the time of that read.
#[derive(Default)]
pub(super) struct KnownAnswers(Mutex<HashMap<String, (Arc<Download>, Instant)>>);

/// A read that waits for its answer.
pub(super) struct Condition<'a> {
    known: &'a KnownAnswers,
    key: String,
    earlier: Option<Arc<Download>>,
}

impl KnownAnswers {
    /// Adds the condition to a read that has none. Only requests with the same `scope` share an answer.
    pub(super) fn add_condition(&self, scope: &str, request: &mut Request) -> Option<Condition<'_>> {
        if *request.method() != Method::GET || request.headers().contains_key(IF_NONE_MATCH) {
            return None;
        }
        let formats = Vec::from_iter(request.headers().get_all(ACCEPT));
        let key = format!("{scope} {formats:?} {}", request.url());
        let earlier = self.0.lock().get(&key).map(|(answer, _)| answer.clone());
        if let Some(tag) = earlier.as_ref().and_then(|answer| answer.1.get(ETAG)) {
            request.headers_mut().insert(IF_NONE_MATCH, tag.clone());
        }
        Some(Condition { known: self, key, earlier })
    }
}

impl Condition<'_> {
    pub(super) fn is_unchanged(&self, status: StatusCode) -> bool {
        status == StatusCode::NOT_MODIFIED && self.earlier.is_some()
    }

    /// Returns the current answer, and keeps it if there is room.
    pub(super) fn settle(self, answer: Download) -> Download {
        let current = match self.earlier {
            Some(earlier) if answer.0 == StatusCode::NOT_MODIFIED => earlier,
            _ => Arc::new(answer),
        };
        let is_reusable = is_reusable(&current);
        let mut all = self.known.0.lock();
        all.remove(&self.key);
        all.retain(|_, (_, read_at)| read_at.elapsed() < KEPT_FOR);
        let bytes: usize = all.values().map(|(kept, _)| kept.2.len()).sum();
        if is_reusable && all.len() < COUNT_MAX && bytes + current.2.len() <= BYTES_MAX {
            all.insert(self.key, (current.clone(), Instant::now()));
        }
        Arc::unwrap_or_clone(current)
    }
}

fn is_reusable(answer: &Download) -> bool {
    let (status, headers, body) = answer;
    let is_full = serde_json::from_slice::<Vec<IgnoredAny>>(body).is_ok_and(|items| items.len() >= FULL_PAGE);
    *status == StatusCode::OK && headers.contains_key(ETAG) && !headers.contains_key(LINK) && !is_full
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the request had a condition, and the body that the caller gets.
    fn read(known: &KnownAnswers, scope: &str, status: StatusCode, body: &str) -> (bool, String) {
        let mut request = Request::new(Method::GET, "http://host.test/list".parse().unwrap());
        let condition = known.add_condition(scope, &mut request).unwrap();
        let mut headers = HeaderMap::new();
        headers.insert(ETAG, "\"1\"".parse().unwrap());
        let (_, _, body) = condition.settle((status, headers, body.as_bytes().to_vec()));
        (request.headers().contains_key(IF_NONE_MATCH), String::from_utf8(body).unwrap())
    }

    #[test]
    fn an_unchanged_answer_is_reused_unless_it_is_a_full_page() {
        let known = KnownAnswers::default();
        let full = serde_json::to_string(&vec![0_u8; FULL_PAGE]).unwrap();
        for (scope, status, body, has_condition, expected) in [
            ("a", StatusCode::OK, "[1]", false, "[1]"),
            ("a", StatusCode::NOT_MODIFIED, "", true, "[1]"),
            ("b", StatusCode::OK, "[2]", false, "[2]"),
            ("a", StatusCode::OK, full.as_str(), true, full.as_str()),
            ("a", StatusCode::OK, "[3]", false, "[3]"),
        ] {
            assert_eq!(read(&known, scope, status, body), (has_condition, expected.to_owned()));
        }
    }
}
