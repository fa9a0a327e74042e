//! The settings of the HTTP server: browser access, the public URL and trusted proxies.

mod browsers;
mod proxies;
mod public_url;

pub use crate::settings::browsers::Browsers;
pub use crate::settings::browsers::canonical_origin;
pub use crate::settings::browsers::host_name;
pub use crate::settings::proxies::Network;
pub(crate) use crate::settings::proxies::forwarded_client;
pub use crate::settings::public_url::{PublicUrl, is_http_url};
