//! The credentials with which this process calls a cluster. They apply to the whole process, so a test can
//! give them to clients that are already running. A process therefore tests one secured cluster at a time.

use std::{
    process::Command,
    sync::{Arc, LazyLock},
};

use orc_client::{Client, ClientBuilder};
use tokio::sync::watch;

static CURRENT: LazyLock<watch::Sender<Option<Arc<Login>>>> = LazyLock::new(watch::Sender::default);

pub struct Login {
    /// The certificate of the cluster's authority, in PEM form.
    pub ca: String,
    pub admin_token: String,
    pub worker_token: String,
}

/// Replaces the credentials. With `None`, calls use plain HTTP.
pub fn set(login: Option<Login>) {
    CURRENT.send_replace(login.map(Arc::new));
}

pub fn current() -> Option<Arc<Login>> {
    CURRENT.borrow().clone()
}

pub fn changes() -> watch::Receiver<Option<Arc<Login>>> {
    CURRENT.subscribe()
}

pub fn https(url: &str) -> String {
    url.replace("http://", "https://")
}

/// Points a client at these nodes, as an administrator if there are credentials.
pub fn configure(builder: ClientBuilder, urls: &[String]) -> ClientBuilder {
    match current() {
        Some(login) => {
            builder.nodes(urls.iter().map(|url| https(url))).ca(&login.ca).token(&login.admin_token)
        }
        None => builder.nodes(urls),
    }
}

/// A client for these nodes.
pub fn client(urls: &[String]) -> ClientBuilder {
    configure(Client::builder(), urls)
}

/// Points `orc worker` at these nodes, with the worker's token if there is one.
pub fn configure_worker(command: &mut Command, urls: &[String]) {
    let urls = urls.join(",");
    match current() {
        Some(login) => command
            .args(["--addr", &https(&urls)])
            .env("ORC_CA", &login.ca)
            .env("ORC_TOKEN", &login.worker_token),
        None => command.args(["--addr", &urls]),
    };
}
