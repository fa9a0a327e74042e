//! `orc identity`: manages the issuer of the identity tokens that deployments get.

use clap::Subcommand;
use orc_client::wire::{EnableIssuer, IssuerView, RotateSigningKey, SigningKeyView};

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    output::{Column, column},
};

#[derive(Debug, Subcommand)]
pub enum IdentityCommand {
    /// Gives identity tokens to the steps of each environment that has an audience
    #[command(after_help = "Example:\n  orc identity enable --issuer https://id.example.test")]
    Enable {
        /// The https address below which verifiers find /.well-known/openid-configuration
        #[arg(long, value_name = "URL")]
        issuer: String,
    },
    /// Shows the issuer and its published keys
    #[command(after_help = "Example:\n  orc identity get")]
    Get,
    /// Publishes the next key, which signs after a day; earlier tokens stay valid
    #[command(after_help = "Example:\n  orc identity rotate")]
    Rotate {
        /// Signs with the next key at once
        #[arg(long)]
        now: bool,
    },
    /// Stops issuing tokens, and deletes all signing keys
    #[command(after_help = "Example:\n  orc identity disable --yes")]
    Disable,
}

const COLUMNS: [Column<SigningKeyView>; 4] = [
    column("KEY", |key, _| key.id.clone()),
    column("STATUS", |key, _| key.status.clone()),
    column("SIGNS FROM", |key, _| key.signs_from.to_string()),
    column("PUBLISHED UNTIL", |key, _| values::or_dash(key.published_until.map(|end| end.to_string()))),
];

pub(super) async fn run(global: &Global, out: &Out, command: IdentityCommand) -> Result<(), Failure> {
    let api = client(global)?.issuer();
    match command {
        IdentityCommand::Enable { issuer } => {
            let mut body = EnableIssuer::default();
            body.issuer = issuer;
            show(out, &with_timeout(global, async { Ok(api.enable(&body).await?) }).await?)?;
            out.hint("give an environment its tokens: orc repo env set REPO NAME --audience AUDIENCE");
        }
        IdentityCommand::Get => show(out, &with_timeout(global, async { Ok(api.get().await?) }).await?)?,
        IdentityCommand::Rotate { now } => {
            let mut body = RotateSigningKey::default();
            body.now = now;
            show(out, &with_timeout(global, async { Ok(api.rotate(&body).await?) }).await?)?;
            out.hint(
                "the old key is still valid: if it has leaked, run `orc identity disable`, then `enable`",
            );
        }
        IdentityCommand::Disable => {
            confirm(global, "Delete all signing keys? Deployments that use identity tokens will fail.")?;
            with_timeout(global, async { Ok(api.disable().await?) }).await?;
            out.item(&IssuerView::default(), "", || "identity tokens are disabled".to_owned())?;
        }
    }
    Ok(())
}

fn show(out: &Out, view: &IssuerView) -> Result<(), Failure> {
    let issuer = view.issuer.as_deref().unwrap_or_default();
    out.item(view, issuer, || match &view.reason {
        Some(reason) if issuer.is_empty() => reason.clone(),
        Some(reason) => format!("{reason}\nthe issuer was {issuer}"),
        None => {
            format!("{issuer} issues identity tokens\n\n{}", out.table_text(&view.keys, &COLUMNS).trim_end())
        }
    })
}
