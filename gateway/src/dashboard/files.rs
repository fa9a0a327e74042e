//! Finds a file of the dashboard, and sends it compressed, or not at all if the browser has it already.

use std::{
    collections::BTreeMap,
    io::{ErrorKind, Write},
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use orc_api::codes;
use sha2::{Digest, Sha256};
use warp::http::{HeaderMap, HeaderName, StatusCode, header};

use crate::http::{problem::Refusal, reply::Reply};

/// The source of the dashboard's files.
pub struct Files(Source);

enum Source {
    Embedded(BTreeMap<&'static str, Arc<File>>),
    Folder(PathBuf),
}

impl Files {
    /// Files that are part of the program, by name.
    pub fn embedded(files: &[(&'static str, &'static [u8])]) -> Files {
        let files = files.iter().map(|&(name, content)| (name, Arc::new(File::new(name, content.into()))));
        Files(Source::Embedded(files.collect()))
    }

    /// Files that are read for each request, so that a new build needs no restart.
    pub fn in_folder(folder: PathBuf) -> Files {
        Files(Source::Folder(folder))
    }

    /// `name` must pass [`is_file_name`].
    pub(super) async fn get(&self, name: &str) -> Result<Arc<File>, Refusal> {
        match &self.0 {
            Source::Embedded(files) => files.get(name).cloned().ok_or_else(|| no_such_file(name)),
            Source::Folder(folder) => match tokio::fs::read(folder.join(name)).await {
                Ok(content) => Ok(Arc::new(File::new(name, content.into()))),
                Err(error) if error.kind() == ErrorKind::NotFound => Err(no_such_file(name)),
                Err(error) => Err(Refusal::new(codes::INTERNAL, format!("`{name}` cannot be read: {error}"))
                    .hint("check the folder in the node's setting ui-dir")),
            },
        }
    }
}

/// Whether a path is one plain segment with an extension. Such a name cannot lead out of a folder.
pub(super) fn is_file_name(path: &str) -> bool {
    path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !path.starts_with('.')
        && path.rsplit_once('.').is_some_and(|(_, extension)| !extension.is_empty())
}

fn no_such_file(name: &str) -> Refusal {
    Refusal::not_found(format!("the dashboard has no file `{name}`"))
        .hint("reload the page, which may come from another version of the node")
}

pub(super) struct File {
    media_type: &'static str,
    content: Bytes,
    hash: OnceLock<String>,
    compressed: OnceLock<Bytes>,
}

impl File {
    pub(super) fn new(name: &str, content: Bytes) -> File {
        File { media_type: media_type(name), content, hash: OnceLock::new(), compressed: OnceLock::new() }
    }

    pub(super) fn content(&self) -> &[u8] {
        &self.content
    }

    /// File names stay the same between versions, so browsers must ask before they use their copy.
    pub(super) fn reply(&self, request: &HeaderMap) -> Reply {
        let is_text = self.media_type.ends_with("utf-8");
        let is_compressed = is_text && accepts(request, &header::ACCEPT_ENCODING, "gzip");
        let hash = self.hash.get_or_init(|| format!("{:.32}", hex::encode(Sha256::digest(&self.content))));
        let tag = format!("\"{hash}{}\"", if is_compressed { "-gzip" } else { "" });
        // Some proxies make a tag weak.
        let is_held = items(request, &header::IF_NONE_MATCH)
            .any(|held| held == "*" || held.trim_start_matches("W/") == tag);
        let reply = if is_held {
            Reply::nothing().status(StatusCode::NOT_MODIFIED)
        } else if is_compressed {
            let compressed = self.compressed.get_or_init(|| gzip(&self.content));
            Reply::bytes(self.media_type, compressed.clone()).header(header::CONTENT_ENCODING, "gzip")
        } else {
            Reply::bytes(self.media_type, self.content.clone())
        };
        reply
            .header(header::ETAG, &tag)
            .header(header::CACHE_CONTROL, "no-cache")
            .header(header::VARY, "accept-encoding")
    }
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml; charset=utf-8",
        Some("txt") => "text/plain; charset=utf-8",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

fn gzip(content: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(content).and_then(|()| encoder.finish()).expect("a vector can be written").into()
}

/// Whether a header such as `Accept-Encoding` names `wanted`, and does not give it the weight 0.
pub(super) fn accepts(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    items(headers, name).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|word| word.eq_ignore_ascii_case(wanted))
            && !parts.any(|part| part.strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0_f32)))
    })
}

/// The items of a header that is a list.
fn items<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h str> + use<'h> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_segment_with_an_extension_names_a_file() {
        for name in ["app.js", "inter-latin_2.woff2", "app.js.map"] {
            assert!(is_file_name(name), "{name}");
        }
        for path in
            ["", "runs", "runs.", "workflows/a.b", "..", ".env", "../a.js", "..%2Fa.js", "/a.js", "a\\b.js"]
        {
            assert!(!is_file_name(path), "{path}");
        }
    }

    #[test]
    fn an_encoding_with_the_weight_zero_is_not_accepted() {
        for (line, expected) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("gzip; q=0.0, br", false),
            ("x-gzip, identity", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, line.parse().expect("a value"))]);
            assert_eq!(accepts(&headers, &header::ACCEPT_ENCODING, "gzip"), expected, "{line}");
        }
    }
}
