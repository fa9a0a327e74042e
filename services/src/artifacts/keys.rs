//! Reads the keys of the object store from a file for each request, so that they can rotate.

use std::{path::Path, sync::Arc};

use futures::future::BoxFuture;
use object_store::{CredentialProvider, aws::AwsCredential};
use orc_internal::outside::Credential;

const SETTING: &str = "artifacts.credentials-file";

#[derive(Debug)]
pub(super) struct KeyFile(Credential);

impl KeyFile {
    pub(super) fn open(path: &Path) -> object_store::Result<Self> {
        let file = Credential::from_file(path, SETTING).map_err(unusable)?;
        parse(file.expose())?;
        Ok(KeyFile(file))
    }
}

impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    fn get_credential<'a, 'future>(&'a self) -> BoxFuture<'future, object_store::Result<Arc<AwsCredential>>>
    where
        'a: 'future,
        Self: 'future,
    {
        let file = self.0.clone();
        Box::pin(async move {
            let read = orc_runtime::blocking(move || file.reread()).await.map_err(unusable)?;
            parse(read.map_err(unusable)?.expose()).map(Arc::new)
        })
    }
}

/// Accepts the profile `default` of an AWS credentials file, or the same lines without a profile.
fn parse(text: &str) -> object_store::Result<AwsCredential> {
    let (mut is_default, mut pairs) = (true, Vec::<(&str, &str)>::new());
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_default = line.starts_with("[default]");
        } else if is_default {
            pairs.extend(line.split_once('='));
        }
    }
    let value = |name: &str| {
        let (_, value) = pairs.iter().find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
        let value = value.trim().trim_matches('"');
        // The library panics on a value that no header can carry.
        (!value.is_empty() && !value.contains(char::is_control)).then(|| value.to_owned())
    };
    let required = |name: &str| {
        value(name).ok_or_else(|| unusable(format!("the file of {SETTING} lacks a line `{name} = VALUE`")))
    };
    Ok(AwsCredential {
        key_id: required("aws_access_key_id")?,
        secret_key: required("aws_secret_access_key")?,
        token: value("aws_session_token"),
    })
}

fn unusable(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_the_default_profile_or_from_plain_lines() {
        for (text, expected) in [
            ("AWS_ACCESS_KEY_ID=a\r\nAWS_SECRET_ACCESS_KEY=\"b\"\r\nAWS_SESSION_TOKEN=c==", Some("abc==")),
            (
                "[x]\naws_session_token=c\n[default]\naws_access_key_id = a\naws_secret_access_key = b",
                Some("ab"),
            ),
            ("[x]\naws_access_key_id = a\naws_secret_access_key = b", None),
            ("aws_access_key_id = a\naws_secret_access_key =", None),
        ] {
            let keys = parse(text)
                .map(|keys| [keys.key_id, keys.secret_key, keys.token.unwrap_or_default()].concat());
            assert_eq!(keys.ok().as_deref(), expected, "{text}");
        }
    }
}
