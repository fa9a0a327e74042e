//! Lets a program call the cluster with its attempt's token, and keeps the worker's token from it.

use std::env;
use std::ffi::OsString;

use orc_client::{Client, TaskCtx, TaskError};
use tokio::process::Command;

use super::{Folder, Program};

/// The variables that select a token.
const IDENTITY: [&str; 4] = ["ORC_TOKEN", "ORC_TOKEN_FILE", "ORC_LOCAL", "ORC_CONTEXT"];
/// The settings of a node that can hold a password. A worker may share its environment with a node.
const NODE_SECRETS: [&str; 3] = ["ORC_POSTGRES_URL", "ORC_OTLP_ENDPOINT", "ORC_OTLP_HEADERS"];

impl Program {
    /// The worker writes this file into the attempt's folder for each program.
    pub(crate) const CA_FILE: &str = ".orc-ca.pem";

    /// Adds `ORC_TOKEN`, `ORC_ADDR` and `ORC_CA`. Values that the step sets take precedence.
    pub(crate) fn add_access(&mut self, ctx: &TaskCtx, folder: &Folder) -> Result<(), TaskError> {
        let Some(client) = ctx.client() else { return Ok(()) };
        if self.sets("ORC_LOCAL") || self.sets("ORC_CONTEXT") {
            return Ok(());
        }
        // The program inherits `HOME`, where `orc login` may have saved the token of the worker's user.
        self.set("ORC_CONTEXT", "none");
        if let Some(credential) = ctx.credential()
            && !self.sets("ORC_TOKEN")
            && !self.sets("ORC_TOKEN_FILE")
        {
            self.set("ORC_TOKEN", credential);
        }
        if !self.keeps("ORC_ADDR", ctx) {
            let addresses: Vec<String> = client.nodes().iter().map(|node| without_password(node)).collect();
            self.set("ORC_ADDR", addresses.join(","));
        }
        if !self.keeps("ORC_CA", ctx)
            && let Some(pem) = client.ca_pem()
        {
            // A file suits `curl --cacert`, and containers see this folder under the same path.
            let path = folder.path().join(Self::CA_FILE);
            std::fs::write(&path, pem).map_err(|error| {
                TaskError::new("NO_FOLDER", format!("the file for $ORC_CA cannot be written: {error}"))
            })?;
            self.set("ORC_CA", path);
        }
        Ok(())
    }

    pub(super) fn sets(&self, name: &str) -> bool {
        self.env.iter().any(|(own, _)| own == name)
    }

    /// A task with a token inherits no address, because the worker's environment may name another cluster.
    fn keeps(&self, name: &str, ctx: &TaskCtx) -> bool {
        let inherits = !self.scrubbed && ctx.credential().is_none();
        self.sets(name) || (inherits && env::var_os(name).is_some_and(|value| !value.is_empty()))
    }

    fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.env.push((name.into(), value.into()));
    }
}

/// Removes the user and the password with which the worker passes a proxy.
pub(crate) fn without_password(address: &str) -> String {
    let Some((scheme, rest)) = address.split_once("://") else { return address.to_owned() };
    let authority = rest.split('/').next().unwrap_or(rest);
    format!("{scheme}://{}", &rest[authority.rfind('@').map_or(0, |at| at + 1)..])
}

/// Removes the worker's credentials from a command that inherits the worker's environment.
pub(super) fn withhold_credentials(command: &mut Command, ctx: &TaskCtx) {
    for name in IDENTITY.into_iter().chain(NODE_SECRETS) {
        command.env_remove(name);
    }
    // The programs of a worker without a token may rely on these variables.
    if ctx.client().is_some_and(Client::has_token) {
        for (name, _) in
            env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ORC_SECRET_"))
        {
            command.env_remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_does_not_receive_the_password_of_a_proxy() {
        assert_eq!(without_password("https://ann:a@b@proxy:1/x@y"), "https://proxy:1/x@y");
        assert_eq!(without_password("http://[::1]:1"), "http://[::1]:1");
    }
}
