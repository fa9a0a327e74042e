//! Checks that no bytes pass as the certificate of a peer.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use orc_runtime::tls::ClusterKey;

static KEY: LazyLock<ClusterKey> = LazyLock::new(ClusterKey::generate);

fuzz_target!(|bytes: &[u8]| assert_eq!(KEY.verify_peer(bytes), None));
