//! Reads the settings for browser access.

use std::net::SocketAddr;

use orc_gateway::settings::{Browsers, canonical_origin, host_name};

use super::reader::Reader;

impl Reader<'_> {
    /// Reads the settings for browser access. The host name of a request is checked if the node listens on a
    /// loopback address or if `hosts` is set.
    pub(super) fn browsers(&mut self, listen: SocketAddr, advertise: Option<&str>) -> Browsers {
        let origins =
            self.each("browser-origins", canonical_origin, "an origin such as http://localhost:5173");
        let mut hosts = self.each("hosts", host_name, "a host name without port, such as orc.example.com");
        let checked = listen.ip().to_canonical().is_loopback() || !hosts.is_empty();
        hosts.extend(advertise.and_then(host_name));
        Browsers { origins, hosts: checked.then_some(hosts) }
    }

    fn each(&mut self, key: &str, read: fn(&str) -> Option<String>, wanted: &str) -> Vec<String> {
        let mut all = Vec::new();
        for text in self.texts(key).into_iter().filter(|text| !text.is_empty()) {
            match read(&text) {
                Some(one) => all.push(one),
                None => {
                    let place = self.layers.get(key).map_or(key, |(_, place)| place);
                    self.errors.push(format!("{place}: `{text}` is not {wanted}"));
                }
            }
        }
        all
    }
}
