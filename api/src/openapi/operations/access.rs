//! The operations on the access mode, credentials and the audit log.

use super::Area;
use crate::{
    openapi::{operation::*, parameters::Shared},
    paths::*,
    *,
};

pub fn access() -> Area {
    Area {
        name: "access",
        title: "Access",
        description: "These calls manage [credentials and roles](/docs/reference/access). In the examples, \
                      `$ORC_TOKEN` is a token with the role `admin`, and `$TOKEN_ID` the id of another token.",
        operations: [credentials(), sign_in(), grants(), administration(), issuer()]
            .into_iter()
            .flatten()
            .collect(),
    }
}

fn credentials() -> Vec<Operation> {
    vec![
        post(ACCESS_TOKENS, "createToken", "Create a token")
            .about("Each call creates a new token, even with the same `Idempotency-Key`. The cluster stores only a \
                 hash, so it cannot repeat a response.")
            .body::<CreateToken>(r#"{"name": "ci", "roles": ["developer"], "workflows": ["release"], "ttl": "30d"}"#)
            .answers::<TokenCreated>(201, "The token with its secret.")
            .fails(&[409]),
        get(ACCESS_TOKENS, "listTokens", "List tokens")
            .query::<TokensQuery>()
            .reads()
            .ok::<Page<TokenInfo>>("One page of valid tokens."),
        get(ACCESS_TOKEN, "getToken", "Get a token").reads().ok::<TokenInfo>("The token, without its secret."),
        delete(ACCESS_TOKEN, "revokeToken", "Revoke a token").writes().empty(204, "The token is revoked."),
        get(ACCESS_ME, "getIdentity", "Get the caller")
            .about("Until access is on, a request without a bearer token is not refused: its `kind` can be `anonymous`.")
            .ok::<Identity>("The name and rights of the caller."),
        post(ACCESS_SESSION, "signIn", "Open a browser session")
            .ok::<Identity>("The caller. The response sets the cookie of the session."),
        delete(ACCESS_SESSION, "signOut", "End a browser session")
            .about("Also revokes the caller's token, if it comes from a sign-in at a provider.")
            .empty(204, "The response removes the cookie."),
        post(ACCESS_INVITES, "createInvitation", "Invite a node")
            .about("An invitation lets one node join. Each call creates one, even with the same `Idempotency-Key`.")
            .optional_body::<CreateInvitation>(r#"{"ttl": "10m"}"#)
            .answers::<InvitationCreated>(201, "The invitation.")
            .fails(&[409]),
    ]
}

fn sign_in() -> Vec<Operation> {
    vec![
        get(ACCESS_SIGN_IN, "getSignIn", "Get the provider of sign-ins")
            .reads()
            .fails(&[409])
            .ok::<SignInOffer>("Where people [sign in](/docs/guides/sign-in)."),
        put(ACCESS_SIGN_IN, "setSignIn", "Set the provider of sign-ins")
            .writes()
            .body::<SetSignIn>(r#"{"url": "$PROVIDER_URL", "clientId": "orc", "clientSecret": "a secret"}"#)
            .ok::<SignInProvider>("The provider."),
        delete(ACCESS_SIGN_IN, "removeSignIn", "Remove the provider of sign-ins")
            .writes()
            .fails(&[404])
            .empty(204, "The provider, its users and their grants are gone, and all sign-ins have ended."),
        post(ACCESS_SIGN_IN_START, "startSignIn", "Begin a sign-in")
            .optional_body::<StartSignIn>(r#"{"returnTo": "/ui/runs"}"#)
            .fails(&[403, 404, 409])
            .ok::<SignInStarted>("The provider's page. The response sets a cookie for 10 minutes."),
        post(ACCESS_SIGN_IN_FINISH, "finishSignIn", "Finish a sign-in")
            .about("The request needs the cookie from the beginning of the sign-in. Any node accepts it.")
            .body::<FinishSignIn>(r#"{"query": "$CALLBACK_QUERY"}"#)
            .option(r#"--cookie "$SIGN_IN_COOKIE""#)
            .fails(&[403, 404, 409])
            .ok::<SignInFinished>("The person. The response sets the cookie of the session."),
        post(ACCESS_SIGN_IN_CODES, "createLoginCode", "Create a code for the command line")
            .about("The caller must be a browser session from a sign-in of the last 10 minutes.")
            .body::<CreateLoginCode>(r#"{"challenge": "$CHALLENGE"}"#)
            .option(r#"--cookie "$SESSION_COOKIE""#)
            .fails(&[403, 404, 409])
            .ok::<LoginCode>("The code, which is valid once for 60 s."),
        post(ACCESS_SIGN_IN_TOKENS, "redeemLoginCode", "Exchange a code for a token")
            .body::<RedeemLoginCode>(r#"{"code": "$LOGIN_CODE", "verifier": "$VERIFIER"}"#)
            .fails(&[403, 404, 409])
            .ok::<TokenCreated>("A token with the rights and the expiry of the browser session."),
    ]
}

fn grants() -> Vec<Operation> {
    vec![
        get(ACCESS_GRANTS, "listGrants", "List users and grants").query::<GrantsQuery>().reads().ok::<Page<
            GranteeView,
        >>(
            "One page of users and groups.",
        ),
        post(ACCESS_GRANT, "addGrant", "Grant roles")
            .about("Replaces the roles for the cluster, or for the given patterns. A change ends sign-ins.")
            .writes()
            .body::<AddGrant>(r#"{"roles": ["developer"], "repos": ["web/*"]}"#)
            .ok::<GranteeView>("All grants of the user or group."),
        delete(ACCESS_GRANT, "revokeGrants", "Revoke grants")
            .writes()
            .empty(204, "The user or group has no grants, and their sign-ins have ended."),
        delete(ACCESS_USER, "releaseUser", "Release the name of a user")
            .writes()
            .empty(204, "The user's grants and sign-ins have ended, and another account can have the name."),
    ]
}

fn administration() -> Vec<Operation> {
    vec![
        get(ACCESS, "getAccess", "Get the access mode")
            .takes(Shared::MinIndex)
            .ok::<AccessStatus>("The mode, and what each node reports."),
        put(ACCESS, "setAccess", "Set the access mode")
            .writes()
            .body::<SetAccess>(r#"{"mode": "on"}"#)
            .ok::<AccessStatus>("The mode, and what each node reports."),
        get(ACCESS_LOG, "listAudit", "List the audit log")
            .query::<AuditQuery>()
            .fails(&[409])
            .reads()
            .example_query("what=token.*")
            .ok::<EventPage>("One page of [records](/docs/operations/audit)."),
        get(ACCESS_LOG_STREAM, "streamAudit", "Follow the audit log")
            .query::<AuditQuery>()
            .fails(&[409])
            .without(&["limit", "sort"])
            .reads()
            .stream("Each message is an `Event`."),
        get(ACCESS_CA, "getAuthority", "Get the certificate authority")
            .text("application/x-pem-file", "The certificate with which clients verify the nodes.")
            .fails(&[404]),
        post(ACCESS_KEY_ROTATE, "rotateKey", "Rotate the cluster key")
            .ok::<KeyRotation>(
                "How far the [rotation](/docs/operations/rotate-keys) has come, and what to do next.",
            )
            .fails(&[409]),
    ]
}

fn issuer() -> Vec<Operation> {
    vec![
        put(ISSUER, "enableIssuer", "Enable identity tokens")
            .about("Access must be on. If [identity tokens](/docs/guides/identity-tokens) are enabled, their keys stay.")
            .writes()
            .body::<EnableIssuer>(r#"{"issuer": "https://id.example.test"}"#)
            .ok::<IssuerView>("The issuer and its keys."),
        get(ISSUER, "getIssuer", "Get the issuer").reads().ok::<IssuerView>("The issuer and its keys."),
        post(ISSUER_ROTATE, "rotateSigningKey", "Rotate the signing key")
            .writes()
            .optional_body::<RotateSigningKey>(r#"{"now": false}"#)
            .ok::<IssuerView>("The issuer and its keys."),
        get(ISSUER_DISCOVERY, "getDiscoveryDocument", "Get the discovery document")
            .ok::<DiscoveryDocument>("The issuer, and the address of its keys.")
            .fails(&[404]),
        get(ISSUER_KEYS, "getPublicKeys", "Get the public keys")
            .ok::<JsonWebKeySet>("The keys that verify identity tokens. The list is empty while they are disabled."),
        delete(ISSUER, "disableIssuer", "Disable identity tokens").writes().empty(204, "All signing keys are deleted."),
    ]
}
