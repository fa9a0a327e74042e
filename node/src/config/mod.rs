//! The configuration of one server, from file, environment and flags.

mod access;
mod founding;
mod layer;
mod masking;
#[cfg(feature = "integrations")]
mod otlp;
#[cfg(feature = "integrations")]
mod postgres;
mod preset;
mod reader;
mod server;
mod storage;
mod template;

pub use access::{AccessConfig, CertificateFiles, HttpTls, Invitation};
pub use founding::FoundingConfig;
pub use layer::{Layer, Layers};
pub(crate) use masking::without_credentials;
pub use orc_services::settings::{ConfigErrors, Secrets};
pub use preset::Preset;
pub use server::{Limits, ServerConfig, Start};
pub(crate) use template::commented_file;
