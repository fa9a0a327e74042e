//! Sign-ins, the names of users, grants, and the codes of `orc login`.

use alloc::collections::BTreeMap;

use crate::{
    AccessRole::{Admin, Approver, Developer, Operator, Viewer, Worker},
    tests::{
        access::{approve, reviewed},
        histories::{SeedReporter, seeds},
        random::Rng,
        *,
    },
};

const HASH: TokenHash = TokenHash([7; 32]);
const MINUTE: Duration = Duration::from_secs(60);
const PROVIDER: &str = "https://id.test (oidc)";
const USER: &str = "user:ann";

fn id(number: u64) -> TokenId {
    format!("{number:0>10}").parse().expect("an id")
}

fn with_provider() -> Cluster {
    let mut cluster = Cluster::new();
    let new = Some(Sealed { key_id: "k".into(), bytes: vec![1] });
    let note = Note { what: "signIn.set".into(), subject: PROVIDER.into() };
    cluster.ok(AccessCommand::SetSealedSetting { name: SignIn::SETTING.into(), old: None, new, note }.into());
    cluster.ok(AccessCommand::SetMode { mode: AccessMode::On, audit_all: None }.into());
    cluster
}

/// The sign-in of a developer of one repository.
fn member(number: u64) -> NewSignIn {
    NewSignIn {
        id: id(number),
        hash: HASH,
        provider: PROVIDER.into(),
        account: "1".into(),
        name: USER.into(),
        groups: vec![],
        repositories: vec![RepositoryRoles { selector: RepositorySelector::Id(1), roles: vec![Developer] }],
        replaces: None,
    }
}

fn admit(new: NewSignIn) -> Command {
    SignInCommand::Admit(Box::new(new)).into()
}

fn grant(name: &str, role: AccessRole, patterns: &[&str]) -> Command {
    let patterns = patterns.iter().map(|pattern| Text::from(*pattern)).collect();
    let new =
        NewGrant { provider: PROVIDER.into(), name: name.into(), account: None, roles: vec![role], patterns };
    SignInCommand::Grant(Box::new(new)).into()
}

fn by(number: u64, command: impl Into<Command>) -> Command {
    command.into().by(Caller::Token(id(number)), None)
}

fn add_code(session: u64, code: u64) -> Command {
    by(session, SignInCommand::AddCode { id: id(code), hash: HASH })
}

fn use_code(code: u64, token: u64) -> Command {
    SignInCommand::UseCode { code: id(code), id: id(token), hash: HASH }.into()
}

fn valid(cluster: &Cluster) -> Vec<TokenId> {
    cluster.state.valid_tokens().map(|row| row.id).collect()
}

#[test]
fn unfit_sign_ins_and_grants_are_refused() {
    assert_eq!(admit(member(1)).describe().feature.rules_min, Rules::V6);
    assert_eq!(Cluster::new().refused(admit(member(1))), SignInRejection::NoProvider.into());
    let mut cluster = with_provider();
    cluster.ok(admit(member(1)));
    let many = NewSignIn { repositories: vec![member(2).repositories.remove(0); 1_001], ..member(2) };
    for (command, expected) in [
        (admit(NewSignIn { repositories: vec![], ..member(2) }), "no grant"),
        (admit(NewSignIn { account: "2".into(), ..member(2) }), "another account"),
        (admit(NewSignIn { provider: "other".into(), ..member(2) }), PROVIDER),
        (admit(NewSignIn { account: "2".into(), name: "user:a,b".into(), ..member(2) }), "a login has"),
        (admit(many.clone()), "1000 repositories"),
        (grant("ann", Viewer, &[]), "user:LOGIN"),
        (grant(USER, Worker, &[]), "has the roles"),
        (grant(USER, Admin, &["web/*"]), "cannot be limited"),
        (grant(USER, Viewer, &["web"; 33]), "32 patterns"),
        (by(1, AccessCommand::AddSession { id: id(2), hash: HASH, ttl: MINUTE }), "only a token"),
    ] {
        let message = cluster.refused(command).to_string();
        assert!(message.contains(expected), "{message}");
    }
    cluster.ok(grant(USER, Operator, &[]));
    cluster.ok(admit(many));
}

#[test]
fn a_grant_for_an_account_does_not_go_to_the_first_holder_of_the_login() {
    let bind = |name: &str, account: &str| {
        let (provider, name, account) = (PROVIDER.into(), name.into(), Some(account.into()));
        Command::from(SignInCommand::Grant(Box::new(NewGrant {
            provider,
            name,
            account,
            roles: vec![Admin],
            patterns: vec![],
        })))
    };
    let mut cluster = with_provider();
    cluster.ok(bind(USER, "2"));
    assert_eq!(cluster.refused(admit(member(1))), SignInRejection::NameTaken(USER.into()).into());
    for (name, account, expected) in
        [(USER, "1", "release"), ("user:anna", "2", "its name"), ("group:web", "3", "a user")]
    {
        assert!(cluster.refused(bind(name, account)).to_string().contains(expected), "{name}");
    }
    cluster.ok(admit(NewSignIn { account: "2".into(), ..member(1) }));
}

#[test]
fn a_code_gives_one_token_within_a_minute() {
    let (mut cluster, ended) = (with_provider(), Rejection::from(SignInRejection::CodeEnded));
    cluster.ok(admit(member(1)));
    cluster.ok(add_code(1, 2));
    assert_eq!(cluster.refused(add_code(2, 9)), AccessRejection::CallerEnded.into());
    cluster.pass(MINUTE);
    assert_eq!(cluster.refused(use_code(2, 9)), ended);
    cluster.ok(add_code(1, 3));
    cluster.ok(add_code(1, 4));
    cluster.ok(use_code(4, 5));
    for code in [1, 3, 4, 5] {
        assert_eq!(cluster.refused(use_code(code, 9)), ended);
    }
    let stale = Rejection::from(SignInRejection::Stale { minutes: 10 });
    assert_eq!(cluster.refused(add_code(5, 9)), stale);
    cluster.pass(10 * MINUTE);
    assert_eq!(cluster.refused(add_code(1, 9)), stale);
    cluster.ok(AccessCommand::Revoke(id(1)).into());
    assert_eq!(valid(&cluster), [id(5)]);
    cluster.pass(SignIn::LIFETIME - 11 * MINUTE);
    assert!(valid(&cluster).is_empty());
}

#[test]
fn an_approval_needs_a_sign_in_of_the_last_hour() {
    let mut cluster = with_provider();
    cluster.ok(admit(member(1)));
    cluster.pass(5 * MINUTE);
    cluster.ok(add_code(1, 2));
    cluster.ok(use_code(2, 3));
    cluster.ok(admit(member(4)));
    cluster.pass(56 * MINUTE);
    cluster.ok(create_run(1, &reviewed()));
    for old in [1, 3] {
        let refused = cluster.refused(by(old, approve(run_id(1), USER)));
        assert_eq!(refused, SignInRejection::Stale { minutes: 60 }.into());
    }
    cluster.ok(by(4, approve(run_id(1), USER)));
}

#[test]
fn an_old_sign_in_cannot_remove_the_need_for_an_approval() {
    let mut cluster = with_provider();
    let (name, sealed) = (Text::from(commits::REPO), Sealed { key_id: "k".into(), bytes: vec![1] });
    let put = |credentials, expect| {
        Command::from(RepositoryCommand::Put {
            name: name.clone(),
            settings: Box::default(),
            credentials,
            expect,
        })
    };
    cluster.ok(put(Some(sealed.clone()), Expect::Absent));
    cluster.ok(admit(member(1)));
    cluster.pass(61 * MINUTE);
    cluster.ok(admit(member(2)));
    let change = ProtectionChange { approvers: Some(vec![]), ..ProtectionChange::default() };
    let changes: [Command; 7] = [
        RepositoryCommand::SetEnvironment { name: name.clone(), environment: "prod".into(), change }.into(),
        RepositoryCommand::ReleaseEnvironment { name: name.clone(), environment: "prod".into() }.into(),
        RepositoryCommand::RemoveEnvironment { name: name.clone(), environment: "prod".into() }.into(),
        put(Some(sealed.clone()), Expect::Any),
        AccessCommand::SetSecret { name: "KEY".into(), sealed, workflows: vec![] }.into(),
        AccessCommand::DeleteSecret { name: "KEY".into() }.into(),
        AccessCommand::SetMode { mode: AccessMode::Open, audit_all: None }.into(),
    ];
    for command in changes {
        assert_eq!(cluster.refused(by(1, command.clone())), SignInRejection::Stale { minutes: 60 }.into());
        cluster.ok(by(2, command));
    }
    let audited = ["prod", "approvers=", "prod", "held=false", "prod"].map(Text::from);
    assert_eq!(access::changed_names(&cluster), audited);
}

#[test]
fn a_writer_is_not_the_second_person_for_a_push() {
    let mut cluster = commits::connected();
    cluster.ok(commits::request(&cluster, 1, commits::branch("main"), (*reviewed()).clone()));
    assert!(cluster.refused(approve(run_id(1), USER)).to_string().contains("name its `approvers`"));
    cluster.ok(approve(run_id(1), "release"));
}

#[test]
fn a_user_has_few_rows_and_expired_ones_go_away() {
    let mut cluster = with_provider();
    for number in 1..=33 {
        cluster.ok(admit(member(number)));
    }
    cluster.ok(admit(NewSignIn { replaces: Some(id(33)), ..member(34) }));
    assert_eq!(valid(&cluster), (2..=32).chain([34]).map(id).collect::<Vec<_>>());
    cluster.pass(3 * SignIn::LIFETIME);
    cluster.ok(admit(member(35)));
    assert_eq!(cluster.state.tokens.len(), 1);
}

#[test]
fn removing_the_provider_ends_sign_ins_with_their_invitations() {
    let mut cluster = with_provider();
    cluster.ok(grant(USER, Admin, &[]));
    cluster.ok(admit(member(1)));
    cluster.ok(grant(USER, Admin, &[]));
    cluster.ok(by(1, AccessCommand::AddInvite { id: id(2), hash: HASH, ttl: MINUTE }));
    cluster.ok(SignInCommand::RemoveProvider.into());
    assert!(valid(&cluster).is_empty() && cluster.state.grantees.is_empty());
    assert_eq!(cluster.refused(admit(member(3))), SignInRejection::NoProvider.into());
}

#[test]
fn random_sign_ins_have_only_current_grants_and_the_names_of_their_accounts() {
    const NAMES: [&str; 4] = [USER, "user:bob", "user:eve", "group:web"];
    for seed in seeds(48) {
        let _reporter = SeedReporter(seed);
        let (mut cluster, mut rng) = (with_provider(), Rng(seed));
        let (mut owners, mut granted) = (BTreeMap::<&str, &str>::new(), BTreeMap::<&str, AccessRole>::new());
        let mut accounts = BTreeMap::new();
        for number in 0..50 {
            let name = rng.pick(&NAMES).expect("there are names");
            match rng.below(8) {
                0 | 1 => {
                    let role = rng.pick(&[Viewer, Approver, Admin]).expect("there are roles");
                    cluster.ok(grant(name, role, &[]));
                    granted.insert(name, role);
                }
                2 => {
                    cluster.propose(Command::from(SignInCommand::RevokeGrants { name: name.into() }));
                    granted.remove(name);
                }
                3 => {
                    cluster.propose(Command::from(SignInCommand::Release { name: name.into() }));
                    granted.remove(name);
                    owners.remove(name);
                }
                _ if name == NAMES[3] => cluster.pass(200 * MINUTE),
                _ => {
                    let account = rng.pick(&["1", "2", "3"]).expect("there are accounts");
                    let in_group = rng.chance(50);
                    let groups = Vec::from_iter(in_group.then(|| NAMES[3].into()));
                    let new =
                        NewSignIn { name: name.into(), account: account.into(), groups, ..member(number) };
                    let is_free = owners.get(name).is_none_or(|owner| *owner == account);
                    assert_eq!(cluster.propose(admit(new)).result.is_ok(), is_free);
                    if is_free && !owners.values().any(|owner| *owner == account) {
                        owners.insert(name, account);
                    }
                    accounts.insert(id(number), (account, in_group));
                }
            }
            for row in cluster.state.valid_tokens() {
                let (account, in_group) = accounts[&row.id];
                assert_eq!(owners.get(&*row.name), Some(&account));
                let (own, shared) = (granted.get(&*row.name), granted.get(NAMES[3]).filter(|_| in_group));
                assert!(row.roles.iter().all(|role| [own, shared].contains(&Some(role))), "{row:?}");
                assert!(own.is_none_or(|role| row.roles.contains(role)), "{row:?}");
            }
        }
    }
}
