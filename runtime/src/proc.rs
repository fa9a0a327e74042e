//! Reads files under `/proc`.

/// Parses a line such as `VmRSS:   20992 kB` from a file under `/proc`.
pub fn proc_bytes(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}
