//! A seccomp filter that forbids new user namespaces, for versions of bubblewrap without `--disable-userns`.

const LOAD: u16 = 0x20;
const JUMP_IF_EQUAL: u16 = 0x15;
const JUMP_IF_ANY_BIT: u16 = 0x45;
const RETURN: u16 = 0x06;

// The offsets in the kernel's `seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const FIRST_ARGUMENT: u32 = 16;

const X32_CALL: u32 = 0x4000_0000;
const CLONE3: u32 = 435;
const CLONE_NEWUSER: u32 = 0x1000_0000;

const ALLOW: u32 = 0x7fff_0000;
const EPERM: u32 = 0x0005_0001;
const ENOSYS: u32 = 0x0005_0026;

/// The filter in hexadecimal digits, or `None` on a processor whose calls are not listed here.
pub(super) fn filter() -> Option<String> {
    let (architecture, clone, unshare) = match std::env::consts::ARCH {
        "x86_64" => (0xc000_003e, 56, 272),
        "aarch64" => (0xc000_00b7, 220, 97),
        _ => return None,
    };
    // A jump skips the first number of instructions if its condition holds, and otherwise the second.
    let program: [(u16, [u8; 2], u32); 12] = [
        (LOAD, [0, 0], ARCHITECTURE),
        (JUMP_IF_EQUAL, [0, 9], architecture),
        (LOAD, [0, 0], NUMBER),
        (JUMP_IF_ANY_BIT, [7, 0], X32_CALL),
        // A filter cannot read the flags of this call. After ENOSYS, programs use `clone`.
        (JUMP_IF_EQUAL, [6, 0], CLONE3),
        (JUMP_IF_EQUAL, [1, 0], clone),
        (JUMP_IF_EQUAL, [0, 2], unshare),
        (LOAD, [0, 0], FIRST_ARGUMENT),
        (JUMP_IF_ANY_BIT, [1, 0], CLONE_NEWUSER),
        (RETURN, [0, 0], ALLOW),
        (RETURN, [0, 0], EPERM),
        (RETURN, [0, 0], ENOSYS),
    ];
    let bytes = program
        .iter()
        .flat_map(|(code, skips, value)| [&code.to_ne_bytes()[..], skips, &value.to_ne_bytes()].concat());
    Some(bytes.map(|byte| format!("{byte:02x}")).collect())
}
