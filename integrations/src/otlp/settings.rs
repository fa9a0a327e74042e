//! The settings `otlp.*` of a node. Errors never quote a value, because URLs and headers hold credentials.

use std::{fmt, path::Path};

use orc_internal::outside::Credential;
use percent_encoding::percent_decode_str;
use reqwest::{
    Url,
    header::{HeaderMap, HeaderName, HeaderValue},
};

const TRACES_PATH: &str = "/v1/traces";

#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    pub(super) url: Url,
    headers: HeaderMap,
    headers_file: Option<Credential>,
    pub(super) service_name: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    #[error("must be the URL of an OTLP/HTTP receiver, such as http://127.0.0.1:4318")]
    Endpoint,
    #[error("header {0} must be written as NAME=VALUE, with %2C for a comma in the value")]
    Header(usize),
    #[error("{0}")]
    File(String),
}

impl Settings {
    /// Each header is `NAME=VALUE` with a percent-encoded value, as in `OTEL_EXPORTER_OTLP_HEADERS`.
    pub fn new(endpoint: &str, headers: &[String], service_name: String) -> Result<Self, SettingsError> {
        Ok(Settings {
            url: traces_url(endpoint).ok_or(SettingsError::Endpoint)?,
            headers: parse_headers(headers.iter().map(String::as_str)).map_err(SettingsError::Header)?,
            headers_file: None,
            service_name,
        })
    }

    /// Adds a file with one header on each line. Its headers replace others of the same name.
    pub fn with_headers_file(mut self, path: &Path) -> Result<Self, SettingsError> {
        let file = Credential::from_file(path, "otlp.headers-file");
        self.headers_file = Some(file.map_err(|error| SettingsError::File(error.to_string()))?);
        self.headers()?;
        Ok(self)
    }

    /// The headers for the next request.
    pub(super) fn headers(&self) -> Result<HeaderMap, SettingsError> {
        let mut headers = self.headers.clone();
        if let Some(file) = &self.headers_file {
            let file = file.reread().map_err(|error| SettingsError::File(error.to_string()))?;
            headers.extend(parse_headers(file.expose().lines().map(str::trim)).map_err(|line| {
                SettingsError::File(format!("line {line} of otlp.headers-file must be written as NAME=VALUE"))
            })?);
        }
        Ok(headers)
    }
}

/// Shows the receiver's scheme, host and port.
impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.url.origin().ascii_serialization())
    }
}

fn traces_url(endpoint: &str) -> Option<Url> {
    let mut url = Url::parse(endpoint).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let path = url.path().trim_end_matches('/');
    url.set_path(&format!("{}{TRACES_PATH}", path.strip_suffix(TRACES_PATH).unwrap_or(path)));
    Some(url)
}

/// The error is the number of the first wrong pair.
fn parse_headers<'a>(pairs: impl Iterator<Item = &'a str>) -> Result<HeaderMap, usize> {
    let numbered = (1_usize..).zip(pairs).filter(|(_, pair)| !pair.is_empty());
    numbered.map(|(number, pair)| header(pair).ok_or(number)).collect()
}

fn header(pair: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = pair.split_once('=')?;
    let mut value = HeaderValue::from_bytes(&Vec::from_iter(percent_decode_str(value.trim()))).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_for_traces_is_added_once() {
        for (endpoint, expected) in [
            ("http://a:4318", Some("http://a:4318/v1/traces")),
            ("https://a/otlp/?k=1", Some("https://a/otlp/v1/traces?k=1")),
            ("https://a/v1/traces", Some("https://a/v1/traces")),
            ("localhost:4318", None),
            ("grpc://a:4317", None),
        ] {
            assert_eq!(traces_url(endpoint).as_ref().map(Url::as_str), expected);
        }
    }

    #[test]
    fn headers_are_percent_decoded() {
        for (pair, expected) in [
            ("Key = Basic%20a+b/c==", Some("Basic a+b/c==")),
            ("key=Bearer 100%%2C%+1%", Some("Bearer 100%,%+1%")),
            ("key: value", None),
            ("key=a%0Ab", None),
        ] {
            assert_eq!(header(pair).as_ref().map(|(_, value)| value.to_str().unwrap()), expected);
        }
    }

    #[test]
    fn settings_show_no_credential() {
        let settings = Settings::new("https://u:secret@a/secret", &["k=secret".into()], "orc".into());
        assert_eq!(format!("{:?}", settings.unwrap()), "https://a");
    }
}
