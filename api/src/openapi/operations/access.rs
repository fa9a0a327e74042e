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
        operations: [credentials(), administration()].into_iter().flatten().collect(),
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
        delete(ACCESS_SESSION, "signOut", "End a browser session").empty(204, "The response removes the cookie."),
        post(ACCESS_INVITES, "createInvitation", "Invite a node")
            .about("An invitation lets one node join. Each call creates one, even with the same `Idempotency-Key`.")
            .optional_body::<CreateInvitation>(r#"{"ttl": "10m"}"#)
            .answers::<InvitationCreated>(201, "The invitation.")
            .fails(&[409]),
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
