//! The confidential settings that only nodes read.

use crate::tests::{
    histories::{SeedReporter, seeds},
    random::Rng,
    *,
};

fn sealed(byte: u8) -> Sealed {
    Sealed { key_id: "k".into(), bytes: vec![byte] }
}

fn set(old: Option<Sealed>, new: Option<Sealed>) -> Command {
    let note = Note { what: "key.set".into(), subject: "key".into() };
    AccessCommand::SetSealedSetting { name: "key".into(), old, new, note }.into()
}

#[test]
fn a_setting_needs_new_rules_and_has_a_size_limit() {
    assert_eq!(set(None, None).describe().feature.rules_min, Rules::V6);
    let huge = Sealed { bytes: vec![0; 200_000], ..sealed(1) };
    assert!(Cluster::new().refused(set(None, Some(huge))).to_string().contains("at most"));
}

#[test]
fn random_settings_lose_no_change_and_stay_marked_after_a_restore() {
    for seed in seeds(32) {
        let _reporter = SeedReporter(seed);
        let (mut cluster, mut rng) = (Cluster::new(), Rng(seed));
        let (mut value, mut is_from_backup): (Option<Sealed>, bool) = (None, false);
        for number in 1..40 {
            let old = if rng.chance(70) { value.clone() } else { rng.chance(50).then(|| sealed(0)) };
            let (is_current, new) = (old == value, sealed(number));
            match (rng.below(4), old) {
                (0, _) => {
                    cluster.ok(Command::StartFromBackup { token_min: Token(0) });
                    is_from_backup = true;
                }
                (1, Some(old)) => {
                    let rewrap =
                        AccessCommand::RewrapSealedSetting { name: "key".into(), old, new: new.clone() };
                    assert_eq!(cluster.propose(Command::from(rewrap)).result.is_ok(), is_current);
                    value = is_current.then_some(new).or(value);
                }
                (_, old) => {
                    let new = rng.chance(80).then_some(new);
                    assert_eq!(cluster.propose(set(old, new.clone())).result.is_ok(), is_current);
                    if is_current {
                        (value, is_from_backup) = (new, false);
                    }
                }
            }
            let expected = value.clone().map(|sealed| Arc::new(SealedSetting { sealed, is_from_backup }));
            assert_eq!(cluster.state.access_rows().sealed_settings.get("key"), expected.as_ref());
        }
    }
}
