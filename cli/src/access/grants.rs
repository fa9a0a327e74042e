//! The commands of `orc access` for the roles and names of people who sign in.

use clap::Subcommand;
use orc_client::wire::{AddGrant, GranteeView, TokenRole};
use serde_json::json;

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    output::{Column, column, text_column},
};

#[derive(Debug, Subcommand)]
pub enum GrantCommand {
    /// Gives roles to people who sign in. A change signs them out
    #[command(
        after_help = "Examples:\n  orc access grant user:ann --role admin\n  orc access grant group:web --role developer,approver --repos 'web/*'"
    )]
    Grant {
        /// user:LOGIN, or with OpenID Connect group:NAME
        name: String,
        /// Replaces the earlier roles for the cluster, or for the same patterns
        #[arg(long = "role", value_name = "ROLE", required = true, value_delimiter = ',', value_parser = ROLES)]
        roles: Vec<String>,
        /// Gives the roles only within these repositories, such as web/*
        #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
        repos: Vec<String>,
        /// The id at the provider, which a refused sign-in shows. Required for a new user
        #[arg(long, value_name = "ID")]
        account: Option<String>,
    },
    /// Lists the grants, and the users who have signed in
    #[command(after_help = "Example:\n  orc access grants")]
    Grants,
    /// Removes all grants of a user or group, and signs them out
    #[command(after_help = "Example:\n  orc access revoke user:ann")]
    Revoke {
        /// user:LOGIN or group:NAME
        name: String,
    },
    /// Forgets a user and their grants, so that another account can have the login
    #[command(after_help = "Example:\n  orc access release user:ann --yes")]
    Release {
        /// user:LOGIN
        name: String,
    },
}

const ROLES: [&str; 5] = ["viewer", "developer", "approver", "operator", "admin"];

const COLUMNS: [Column<GranteeView>; 3] = [
    column("NAME", |row, _| row.name.clone()),
    column("ACCOUNT", |row, _| values::or_dash(row.account.as_ref())),
    text_column("GRANTS", |row, _| grants(row)),
];

pub(super) async fn run(global: &Global, out: &Out, command: GrantCommand) -> Result<(), Failure> {
    let access = client(global)?.access();
    if let GrantCommand::Release { name } = &command {
        confirm(
            global,
            &format!(
                "Release {name}? The next account with this login can approve wherever `approvers` has the name."
            ),
        )?;
    }
    with_timeout(global, async {
        match command {
            GrantCommand::Grant { name, roles, repos, account } => {
                let mut request = AddGrant::default();
                request.account = account;
                (request.roles, request.repos) =
                    (roles.iter().map(|role| role.as_str().into()).collect(), repos);
                let row = access.grant(&name, &request).await?;
                out.item(&row, &row.name, || format!("{} is {}", row.name, grants(&row)))?;
                if row.account.is_none() && row.name.starts_with(orc_domain::Grantee::USER) {
                    out.hint("without --account, the first account with this login gets the roles");
                }
                Ok(())
            }
            GrantCommand::Grants => out.all(access.grants().await?, &COLUMNS, |row| row.name.clone()),
            GrantCommand::Revoke { name } => {
                access.revoke_grants(&name).await?;
                out.item(&json!({ "name": name }), &name, || {
                    format!("{name} has no grants, and is signed out")
                })
            }
            GrantCommand::Release { name } => {
                access.release_user(&name).await?;
                out.item(&json!({ "name": name }), &name, || format!("Released {name}"))
            }
        }
    })
    .await
}

fn grants(row: &GranteeView) -> String {
    let names = |roles: &[TokenRole]| roles.iter().map(TokenRole::as_str).collect::<Vec<_>>().join(",");
    let cluster = (!row.roles.is_empty()).then(|| format!("{} in the cluster", names(&row.roles)));
    let repos = row.repo_roles.iter().map(|(pattern, roles)| format!("{} in {pattern}", names(roles)));
    let all: Vec<String> = cluster.into_iter().chain(repos).collect();
    if all.is_empty() { "-".to_owned() } else { all.join("; ") }
}
