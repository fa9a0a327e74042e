//! Reads the memory of a process and the load of the machine from `/proc`.

use anyhow::{Context, Result};

/// The memory use of a process, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The current resident memory.
    pub resident: u64,
    /// The highest resident memory so far.
    pub peak: u64,
}

/// The memory of a running process.
pub fn of(pid: u32) -> Result<Memory> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    parse(&text).with_context(|| format!("no memory in /proc/{pid}/status"))
}

/// The load average of the last minute. If it exceeds the number of cores, the measured times are unreliable.
pub fn load() -> Result<String> {
    let text = std::fs::read_to_string("/proc/loadavg")?;
    Ok(text.split(' ').next().unwrap_or_default().to_owned())
}

fn parse(text: &str) -> Option<Memory> {
    let field = |name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        Some(rest.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
    };
    Some(Memory { resident: field("VmRSS:")?, peak: field("VmHWM:")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_parsed_from_the_process_status() {
        let text = "Name:\torc\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\n";
        assert_eq!(parse(text), Some(Memory { resident: 1 << 20, peak: 2 << 20 }));
        assert_eq!(parse("Name:\torc\n"), None);
        assert!(of(std::process::id()).is_ok_and(|own| own.resident > 0 && own.peak >= own.resident));
    }
}
