//! Contexts: the clusters that `orc login` has saved in `~/.config/orc/contexts.toml`.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use reqwest::Url;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::Error;
use crate::client::base_url;
use crate::credential::Token;

/// The name that selects no context. With `ORC_CONTEXT=none`, the file of contexts is not read.
pub const NONE: &str = "none";
/// The maximum size of the file of contexts.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// The addresses of a cluster, with the token and the certificate authority for them.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Context {
    /// The only addresses that receive the token.
    pub addresses: Vec<String>,
    /// The name of the token, for display.
    pub user: Option<String>,
    pub(crate) token: Option<Token>,
    /// The certificate authority as PEM text.
    pub ca: Option<String>,
}

impl Context {
    /// Creates a context without a token and an authority.
    #[must_use]
    pub fn new(addresses: Vec<String>) -> Self {
        Self { addresses, user: None, token: None, ca: None }
    }

    /// Reads the local key in a node's data folder. The key is valid at that node until the node stops.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if the folder has no readable `local.key`.
    pub fn local(data_dir: &Path) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct LocalKey {
            address: String,
            token: Token,
            ca: Option<String>,
        }
        let LocalKey { address, token, ca } = read_toml(&data_dir.join("local.key"))?;
        Ok(Self { addresses: vec![address], user: None, token: Some(token), ca })
    }

    /// Replaces or removes the token.
    pub fn set_token(&mut self, token: Option<&str>) {
        self.token = token.map(Token::new);
    }

    /// Whether all these addresses belong to the context. Scheme, host, port and path must match.
    #[must_use]
    pub fn covers(&self, addresses: &[String]) -> bool {
        let parse = |address: &String| Url::parse(&base_url(address).ok()?).ok();
        let own: Vec<Url> = self.addresses.iter().filter_map(parse).collect();
        addresses.iter().all(|address| parse(address).is_some_and(|url| own.contains(&url)))
    }
}

/// The saved contexts of the user.
///
/// ```no_run
/// use orc_client::{Client, contexts::Contexts};
///
/// let orc = Client::builder().context(Contexts::load()?.get("prod")?).build()?;
/// # Ok::<(), orc_client::Error>(())
/// ```
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Contexts {
    /// The name that `orc login` or `orc context use` has selected.
    pub current: Option<String>,
    /// The contexts by name.
    #[serde(default, rename = "contexts")]
    pub by_name: BTreeMap<String, Context>,
}

impl Contexts {
    /// Returns `orc/contexts.toml` in `$XDG_CONFIG_HOME`, or else in `$HOME/.config`.
    #[must_use]
    pub fn path() -> Option<PathBuf> {
        let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let config = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
        Some(config.join("orc/contexts.toml"))
    }

    /// Reads the saved contexts. A missing file counts as empty.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if the file is unreadable or damaged.
    pub fn load() -> Result<Self, Error> {
        Self::path().filter(|path| path.exists()).map_or_else(|| Ok(Self::default()), |path| read_toml(&path))
    }

    /// Returns the context of this name.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if there is none.
    pub fn get(&self, name: &str) -> Result<&Context, Error> {
        self.by_name.get(name).ok_or_else(|| {
            Error::Usage(format!(
                "there is no context {name}: see `orc context list`, or add it with `orc login`"
            ))
        })
    }

    /// Returns the name of the context that applies to `addresses`, which may be empty. `ORC_CONTEXT` allows
    /// only the context that it names. Otherwise, the current context comes first, and another context applies
    /// if it is the only one with these addresses.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if the selected context does not exist.
    pub fn select(&self, addresses: &[String]) -> Result<Option<String>, Error> {
        if let Some(name) = named_by_env() {
            return Ok((name != NONE && self.get(&name)?.covers(addresses)).then_some(name));
        }
        if let Some(name) = &self.current
            && self.get(name)?.covers(addresses)
        {
            return Ok(Some(name.clone()));
        }
        let mut matches =
            self.by_name.iter().filter(|(_, context)| !addresses.is_empty() && context.covers(addresses));
        Ok(matches.next().filter(|_| matches.next().is_none()).map(|(name, _)| name.clone()))
    }

    /// Loads the context that [`Contexts::select`] chooses, with its name.
    ///
    /// # Errors
    /// Returns the errors of [`Contexts::load`] and [`Contexts::select`].
    pub fn active(addresses: &[String]) -> Result<Option<(String, Context)>, Error> {
        if named_by_env().as_deref() == Some(NONE) {
            return Ok(None);
        }
        let mut contexts = Self::load()?;
        Ok(contexts.select(addresses)?.and_then(|name| contexts.by_name.remove_entry(&name)))
    }
}

fn named_by_env() -> Option<String> {
    std::env::var_os("ORC_CONTEXT")
        .filter(|name| !name.is_empty())
        .map(|name| name.to_string_lossy().into_owned())
}

fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    let failed = |why: String| Error::Usage(format!("{} {why}", path.display()));
    let mut text = String::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_string(&mut text))
        .map_err(|error| failed(format!("cannot be read: {error}")))?;
    if text.len() > FILE_BYTES_MAX {
        return Err(failed(format!("has more than {FILE_BYTES_MAX} bytes: shorten or delete it")));
    }
    let text = text.trim_start_matches('\u{feff}');
    // The parser's own message quotes the line, which may hold a token.
    toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        failed(format!(
            "is damaged in line {}: correct or delete it",
            before.filter(|byte| *byte == b'\n').count() + 1
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_refused_for_addresses_that_are_not_its_own() {
        let context = Context::new(vec!["http://a.invalid/orc".to_owned(), "b.invalid:1".to_owned()]);
        let builds =
            |list: &str| crate::Client::builder().context(&context).nodes(list.split(',')).build().is_ok();
        assert!(builds("http://b.invalid:1/,A.invalid:80/orc/"));
        for other in
            ["a.invalid", "a.invalid/orc2", "b.invalid:2", "https://b.invalid:1", "b.invalid:1,c.invalid"]
        {
            assert!(!builds(other), "{other}");
        }
    }
}
