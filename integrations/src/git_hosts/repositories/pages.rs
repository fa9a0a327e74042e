//! Reads the pages of a list. A polled list is requested on condition, because GitHub does not count the answer 304.

use std::{collections::HashMap, time::Duration};

use orc_internal::json_text;
use parking_lot::Mutex;
use reqwest::{
    Method, StatusCode, Url,
    header::{ETAG, HeaderValue, IF_NONE_MATCH},
};
use serde_json::Value;
use tokio::time::Instant;

use super::rest::{Repository, by_host};
use crate::git_hosts::{
    commit::Service,
    host::{BODY_BYTES_MAX, Failure},
};

pub(super) const LIST_MAX: usize = 1000;
const KEPT_FOR: Duration = Duration::from_hours(2);

/// The last answers, by the address of the list without its query.
pub(super) struct Polled<T>(Mutex<HashMap<String, Known<T>>>);

struct Known<T> {
    url: Url,
    pages: Vec<Page<Option<T>>>,
    read_at: Instant,
}

struct Page<T> {
    items: Vec<T>,
    has_more: bool,
    etag: Option<HeaderValue>,
}

impl<T> Default for Polled<T> {
    fn default() -> Self {
        Polled(Mutex::default())
    }
}

impl Repository<'_> {
    /// Reads the first [`LIST_MAX`] items, and keeps what `read` takes from each.
    pub(super) async fn list<T>(&self, url: Url, read: impl Fn(&Value) -> T) -> Result<Vec<T>, Failure> {
        let mut all = Vec::new();
        self.visit(url, LIST_MAX, |item| all.push(read(item))).await?;
        all.truncate(LIST_MAX);
        Ok(all)
    }

    /// Reads pages until `take` has seen at least `count_max` items. Returns whether the list has ended.
    pub(super) async fn visit(
        &self,
        url: Url,
        count_max: usize,
        mut take: impl FnMut(&Value),
    ) -> Result<bool, Failure> {
        let (mut number, mut count) = (1, 0);
        while count < count_max {
            let page = self.page(&url, number, count, None).await?;
            page.items.iter().for_each(&mut take);
            if !page.has_more {
                return Ok(true);
            }
            (number, count) = (number + 1, count + page.items.len());
        }
        Ok(false)
    }

    /// Like [`Repository::list`], but reuses the pages that have not changed.
    pub(super) async fn poll<T: Clone>(
        &self,
        url: Url,
        polled: &Polled<T>,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, Failure> {
        let name = url.as_str().split('?').next().unwrap_or_default().to_owned();
        let known = polled.0.lock().remove(&name).filter(|known| known.url == url);
        let mut earlier = known.map(|known| known.pages).unwrap_or_default().into_iter();
        let (mut pages, mut count) = (Vec::<Page<Option<T>>>::new(), 0);
        while count < LIST_MAX && pages.last().is_none_or(|last| last.has_more) {
            let old = earlier.next();
            let answer =
                self.page(&url, pages.len() + 1, count, old.as_ref().and_then(|old| old.etag.clone())).await;
            let page = match (answer, old) {
                (Err(Failure::Denied { status: StatusCode::NOT_MODIFIED, .. }), Some(old)) => old,
                (answer, _) => {
                    let Page { items, has_more, etag } = answer?;
                    Page { items: items.iter().map(&read).collect(), has_more, etag }
                }
            };
            count += page.items.len();
            pages.push(page);
        }
        let all = pages.iter().flat_map(|page| &page.items).take(LIST_MAX).flatten().cloned().collect();
        // The other hosts count every answer, or have no limit.
        if self.service == Service::GitHub {
            let mut lists = polled.0.lock();
            lists.retain(|_, known| known.read_at.elapsed() < KEPT_FOR);
            lists.insert(name, Known { url, pages, read_at: Instant::now() });
        }
        Ok(all)
    }

    /// `count` is the number of items on the earlier pages.
    async fn page(
        &self,
        url: &Url,
        number: usize,
        count: usize,
        etag: Option<HeaderValue>,
    ) -> Result<Page<Value>, Failure> {
        let (mut url, size) = (url.clone(), by_host!(self.service, PAGE_SIZE));
        url.query_pairs_mut().append_pair(size, "100").append_pair("page", &number.to_string());
        let condition = etag.map(|etag| (IF_NONE_MATCH, etag)).into_iter().collect();
        let request = self.account.request(Method::GET, url).headers(condition);
        let (_, headers, body) =
            self.account.api.download(&self.account.budget, request, BODY_BYTES_MAX).await?;
        let items = json_text::parse_as::<Option<Vec<Value>>>(&body);
        let items =
            items.map_err(|_| Failure::Refused("the response is not a list".to_owned()))?.unwrap_or_default();
        // A host may shorten its pages, so only the headers tell whether more follow.
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let has_more = header("link").contains("rel=\"next\"")
            || header("x-total-count").parse().is_ok_and(|total: usize| total > count + items.len());
        Ok(Page { has_more: has_more && !items.is_empty(), items, etag: headers.get(ETAG).cloned() })
    }
}
