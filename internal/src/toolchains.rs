//! The names and versions that `tools` accepts. The compiler checks fixed values, and the worker checks all again.

/// How to write a version, for error messages.
pub const VERSION_RULE: &str = "write a number such as 22, 3.12 or 1.85.1";
const PARTS_MAX: usize = 4;
const EXACT_PARTS_MIN: usize = 3;
const DIGITS_MAX: usize = 6;

/// A toolchain that workers install. The set is closed, so a workflow cannot name a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    Python,
    Node,
    Go,
    Java,
    Ruby,
    Rust,
}

impl Tool {
    /// In the order of `PATH`. Python is first, because another toolchain may depend on a Python of its own.
    pub const ALL: [Tool; 6] = [Tool::Python, Tool::Node, Tool::Go, Tool::Java, Tool::Ruby, Tool::Rust];

    /// The key in `tools`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Tool::Python => "python",
            Tool::Node => "node",
            Tool::Go => "go",
            Tool::Java => "java",
            Tool::Ruby => "ruby",
            Tool::Rust => "rust",
        }
    }

    /// Finds the tool that has this key.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Tool> {
        Tool::ALL.into_iter().find(|tool| tool.name() == name)
    }
}

/// Returns a version without a final `.x`. It has only digits and single dots, so it is safe in paths and commands.
#[must_use]
pub fn version(text: &str) -> Option<&str> {
    let version = text.strip_suffix(".x").unwrap_or(text);
    let is_number =
        |part: &str| (1..=DIGITS_MAX).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit());
    (version.split('.').count() <= PARTS_MAX && version.split('.').all(is_number)).then_some(version)
}

/// Whether a version names one release. A shorter one also matches releases that do not exist yet.
#[must_use]
pub fn is_exact(text: &str) -> bool {
    version(text).is_some_and(|version| version.split('.').count() >= EXACT_PARTS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_only_numbers() {
        for (text, expected) in [("22", "22"), ("3.10", "3.10"), ("20.x", "20"), ("11.0.9.1", "11.0.9.1")] {
            assert_eq!(version(text), Some(expected));
        }
        for text in
            ["", ".x", "..", "3.", "-3", "3 curl", "3\n", "other::3", "3/../4", "lts", "1.2.3.4.5", "1234567"]
        {
            assert_eq!(version(text), None, "{text}");
        }
    }
}
