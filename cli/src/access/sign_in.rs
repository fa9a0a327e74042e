//! `orc access sign-in`: sets, shows and removes the provider through which people sign in.

use clap::{Args, Subcommand};
use orc_client::wire::{ProviderKind, SetSignIn, SignInOffer};

use crate::{
    Failure, Global, Out,
    confirm::confirm,
    connect::{client, with_timeout},
    login::read_hidden,
};

#[derive(Debug, Subcommand)]
pub enum SignInCommand {
    /// Sets the provider. Reads the client's secret from a hidden prompt, or from stdin
    #[command(
        after_help = "Examples:\n  orc access sign-in set https://git.example.com --client-id ID\n  orc access sign-in set https://id.example.com --client-id orc --scopes groups"
    )]
    Set(Box<SetArgs>),
    /// Shows the provider, and the redirect address that it must know
    #[command(after_help = "Example:\n  orc access sign-in status")]
    Status,
    /// Removes the provider with its users and grants, and ends all sign-ins
    #[command(visible_alias = "rm", after_help = "Example:\n  orc access sign-in remove --yes")]
    Remove,
}

#[derive(Debug, Args)]
pub struct SetArgs {
    /// The address of Gitea, GitHub or GitLab, or the issuer of OpenID Connect
    url: String,
    /// The id of the cluster's application at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// The kind of the provider [default: detected]
    #[arg(long, value_parser = ["gitea", "github", "gitlab", "oidc"])]
    kind: Option<String>,
    /// Further scopes to ask for, such as groups
    #[arg(long, value_name = "SCOPE", value_delimiter = ',')]
    scopes: Vec<String>,
    /// The claim of OpenID Connect that has the login [default: preferred_username]
    #[arg(long, value_name = "CLAIM")]
    login_claim: Option<String>,
    /// The claim of OpenID Connect that lists the groups [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
}

pub(super) async fn run(global: &Global, out: &Out, command: SignInCommand) -> Result<(), Failure> {
    let access = client(global)?.access();
    match command {
        SignInCommand::Set(args) => {
            let request = request(*args)?;
            let earlier = with_timeout(global, async { Ok(access.sign_in().await?) }).await.ok();
            with_timeout(global, async { Ok(access.set_sign_in(&request).await?) }).await?;
            if let Some(earlier) = earlier.and_then(|offer| offer.provider)
                && earlier.kind == ProviderKind::Oidc
                && earlier.client_id != request.client_id
            {
                crate::output::note(&format!(
                    "warning: the client was {}. If the provider gives each client its own account ids, as Entra does, every \
                     name now belongs to another account: set that client again, or free each name with `orc access release`",
                    earlier.client_id
                ));
            }
        }
        SignInCommand::Status => {}
        SignInCommand::Remove => {
            confirm(global, "Remove the provider? This signs all people out, and deletes their grants.")?;
            with_timeout(global, async { Ok(access.remove_sign_in().await?) }).await?;
            return out
                .item(&serde_json::json!({ "removed": true }), "", || "Removed the provider".to_owned());
        }
    }
    let offer = with_timeout(global, async { Ok(access.sign_in().await?) }).await?;
    out.item(&offer, &offer.redirect_url, || text(&offer))?;
    out.hint(
        "the application at the provider needs this redirect address, which follows the nodes' public-url",
    );
    Ok(())
}

fn request(args: SetArgs) -> Result<SetSignIn, Failure> {
    let mut request = SetSignIn::default();
    request.client_secret = read_hidden("Client secret")?.trim().to_owned();
    if request.client_secret.is_empty() {
        return Err(Failure::Usage("give the client's secret at the prompt or on stdin".to_owned()));
    }
    request.kind = args.kind.as_deref().map(ProviderKind::from);
    (request.url, request.client_id, request.scopes) = (args.url, args.client_id, args.scopes);
    (request.login_claim, request.groups_claim) = (args.login_claim, args.groups_claim);
    Ok(request)
}

fn text(offer: &SignInOffer) -> String {
    let provider = offer.provider.as_ref().map_or_else(
        || "none".to_owned(),
        |one| {
            format!(
                "{} ({})\nClient    {}\nScopes    {}",
                one.url,
                one.kind,
                one.client_id,
                one.scopes.join(" ")
            )
        },
    );
    format!("Provider  {provider}\nRedirect  {}", offer.redirect_url)
}
