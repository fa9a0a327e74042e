//! The URL of a broker. It may contain a password, so only its server is ever shown.

use orc_internal::outside::Credential;
use reqwest::Url;

use crate::Error;

#[derive(Clone, Debug)]
pub struct BrokerUrl(Credential);

impl BrokerUrl {
    pub(super) fn or_from_env(flag: Option<Self>, variable: &str) -> Result<Self, Error> {
        if let Some(url) = flag {
            return Ok(url);
        }
        let missing = || Error::Usage(format!("the broker's URL is missing: pass --url, or set {variable}"));
        Ok(Self(Credential::from_env(variable)?.ok_or_else(missing)?))
    }

    pub(super) fn reread(&self) -> Result<Self, Error> {
        Ok(Self(self.0.reread()?))
    }

    /// Checks the URL, and returns it without user, password and query.
    pub(super) fn server(&self, schemes: [&str; 2]) -> Result<String, Error> {
        let [plain, secure] = schemes;
        let url =
            Url::parse(self.expose()).ok().filter(|url| schemes.contains(&url.scheme()) && url.has_host());
        // An unescaped `/`, `?` or `#` in a password would make the start of the password look like a port.
        let is_whole = |url: &Url| !url.path().contains('@') && url.fragment().is_none();
        let url = url.filter(|url| is_whole(url) && !url.query().unwrap_or_default().contains('@'));
        let url = url.ok_or_else(|| {
            Error::Usage(format!(
                "the broker's URL is not valid: write {plain}://USER:PASSWORD@HOST:PORT, or {secure}:// for \
                 TLS, and percent-encode special characters in the password"
            ))
        })?;
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        Ok(format!("{}://{}{port}{}", url.scheme(), url.host_str().unwrap_or_default(), url.path()))
    }

    pub(super) fn expose(&self) -> &str {
        self.0.expose()
    }
}

/// Accepts any text, because the error of a flag's parser would print the text.
impl From<String> for BrokerUrl {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_password_is_shown() {
        let table = [
            ("redis://cache", Some("redis://cache")),
            ("rediss://ann:1234@cache:6380/2?protocol=resp3", Some("rediss://cache:6380/2")),
            ("redis://:1234%2F@[::1]:1", Some("redis://[::1]:1")),
            ("redis://ann:1234/5@cache", None),
            ("redis://ann:1234?5@cache", None),
            ("redis://ann:1234#5@cache", None),
            ("amqp://ann:1234@cache", None),
            ("redis:///1234", None),
            ("1234", None),
        ];
        for (url, expected) in table {
            let shown = BrokerUrl::from(url.to_owned()).server(["redis", "rediss"]);
            assert_eq!(shown.as_deref().ok(), expected, "{url}");
            assert!(!format!("{shown:?}").contains("1234"), "{url}");
        }
    }
}
