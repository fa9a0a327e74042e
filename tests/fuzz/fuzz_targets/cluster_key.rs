//! Parses arbitrary text as a key file. The corpus must contain no private key, so the text is also written
//! over a part of a generated file.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use orc_runtime::tls::ClusterKey;

static FILE: LazyLock<String> = LazyLock::new(|| {
    (0..4).try_fold(ClusterKey::generate(), |key, _| key.advance(0)).expect("four steps").to_pem()
});

fuzz_target!(|input: (u16, &str)| {
    let (at, text) = (usize::from(input.0) % FILE.len(), input.1);
    let damaged = [&FILE[..at], text, FILE.get(at + text.len()..).unwrap_or_default()].concat();
    for key in [text, &damaged].into_iter().flat_map(ClusterKey::parse) {
        assert!(!key.authority_pem().contains("-----BEGIN PRIVATE"));
        let next = key.advance(0).expect("a valid key can be rotated").to_pem();
        assert!(ClusterKey::parse(&next).expect("a written file is valid").state().follows(key.state()));
    }
});
