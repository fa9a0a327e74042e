//! Samples of the rows, commands and events that need version 4 of the rules.

use orc_domain::{
    AccessCommand, AccessFact, AccessMode, AccessRole, Author, Caller, NewToken, Note, Operation,
    Permissions, Refusals, RefusedCalls, Sealed, Subject, TokenHash, TokenId, TokenKind, TokenLimits,
};

use super::*;

const ID: TokenId = TokenId(*b"0123456789");
const HASH: TokenHash = TokenHash([7; 32]);
const TTL: Duration = Duration::from_secs(60);
const SETTINGS: AccessSettings = AccessSettings { mode: AccessMode::On, audit_all: true };

pub(super) fn forms() -> Vec<(&'static str, String)> {
    let secret = StoredSecret {
        name: "KEY".into(),
        sealed: sealed(1),
        workflows: vec!["w".into()],
        version: 2,
        created_at: Timestamp(3),
        updated_at: Timestamp(4),
        updated_by: Some("ann".into()),
        scope: None,
    };
    let mut forms = vec![
        ("access settings", stored(&SETTINGS)),
        ("token", stored(&token())),
        ("secret", stored(&secret)),
        ("definition, permissions", stored(&guarded_definition())),
        ("answer, token", hex(&encode_message(&orc_domain::Answer::Token(ID)))),
    ];
    let callers = [Caller::Token(ID), Caller::Attempt(task().id, Token(3)), Caller::Local(NodeId(2))];
    for (command, caller) in commands().into_iter().zip(callers.into_iter().cycle()) {
        let proposal = Proposal::from(Command::from(command).by(caller, Some("r".into())));
        let bytes = encode_proposal(&proposal);
        assert_eq!(decode_message::<Proposal>(&bytes).unwrap(), proposal);
        forms.push(("command, access", hex(&bytes)));
    }
    let author = Author { name: "ann".into(), caller: callers[0], request_id: Some("r".into()) };
    forms.extend(facts().into_iter().map(|fact| ("event, access", event(fact.by(Some(author.clone()))))));
    forms
}

fn commands() -> Vec<AccessCommand> {
    let AccessToken { name, roles, limits, .. } = token();
    vec![
        AccessCommand::SetMode { mode: AccessMode::Observe, audit_all: Some(false) },
        AccessCommand::AddToken(NewToken {
            id: ID,
            name,
            hash: HASH,
            roles,
            limits,
            ttl: Some(TTL),
            repositories: vec![],
        }),
        AccessCommand::AddSession { id: ID, hash: HASH, ttl: TTL },
        AccessCommand::AddInvite { id: ID, hash: HASH, ttl: TTL },
        AccessCommand::Revoke(ID),
        AccessCommand::UseInvite { id: ID, node: NodeId(2) },
        AccessCommand::SetSecret { name: "KEY".into(), sealed: sealed(1), workflows: vec!["w".into()] },
        AccessCommand::RewrapSecret { name: "KEY".into(), old: sealed(1), new: sealed(2) },
        AccessCommand::DeleteSecret { name: "KEY".into() },
        AccessCommand::Note(note()),
        AccessCommand::Refused(refusals()),
    ]
}

fn facts() -> Vec<AccessFact> {
    vec![
        AccessFact::ModeSet(SETTINGS),
        AccessFact::Added(Box::new(token())),
        AccessFact::Revoked { id: ID, kind: TokenKind::Invite, name: "bob".into() },
        AccessFact::Joined { invite: ID, node: NodeId(2) },
        AccessFact::SecretSet { name: "KEY".into(), workflows: vec!["w".into()] },
        AccessFact::SecretRewrapped { name: "KEY".into() },
        AccessFact::SecretDeleted { name: "KEY".into() },
        AccessFact::Did(Operation::StartRun, Subject::Run(id(1))),
        AccessFact::Did(Operation::ApplyWorkflow, Subject::Named("w".into())),
        AccessFact::Did(Operation::RaiseRules, Subject::Cluster),
        AccessFact::Noted(note()),
        AccessFact::Refused(refusals()),
    ]
}

fn token() -> AccessToken {
    AccessToken {
        id: ID,
        kind: TokenKind::Session,
        name: "bob".into(),
        hash: HASH,
        roles: AccessRole::ALL[..7].to_vec(),
        limits: TokenLimits {
            workflows: vec!["w".into()],
            keys: vec!["k".into()],
            actions: vec!["a".into()],
        },
        parent: Some(ID),
        created_at: Timestamp(1),
        created_by: Some("ann".into()),
        expires_at: Some(Timestamp(3)),
        revoked_at: Some(Timestamp(2)),
        repositories: vec![],
        sign_in: None,
    }
}

fn sealed(byte: u8) -> Sealed {
    Sealed { key_id: "k".into(), bytes: vec![byte; 3] }
}

fn note() -> Note {
    Note { what: "node.remove".into(), subject: "node-2".into() }
}

fn refusals() -> Refusals {
    let calls = RefusedCalls {
        reason: "role".into(),
        name: Some("bob".into()),
        address: "::1".into(),
        route: "/".into(),
        count: 3,
    };
    Refusals { node: NodeId(2), count: 4, examples: vec![calls] }
}

fn guarded_definition() -> Definition {
    let mut guarded = definition();
    guarded.options.permissions = Some(Box::new(Permissions {
        state: vec!["k".into()],
        events: vec!["e".into()],
        start: vec!["w".into()],
    }));
    guarded.steps[0].options.self_approval = Some(false);
    assert_eq!(decode::<Definition>(&encode(&guarded)).unwrap(), guarded);
    guarded
}

#[test]
fn nested_callers_do_not_decode() {
    let inner = encode_message(&Command::AdvanceTime);
    let whole = encode_message(&Command::AdvanceTime.by(Caller::Local(NodeId(1)), None));
    let caller = whole.strip_suffix(&*inner).unwrap();
    for depth in [1, 2, 100_000] {
        assert_eq!(
            decode_message::<Command>(&[caller.repeat(depth), inner.clone()].concat()).is_ok(),
            depth == 1
        );
    }
}
