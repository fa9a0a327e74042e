//! A versioned register: the sequential behaviour of one state key.

/// The effect of an operation according to its outcome. A version is `None` if the answer did not contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A successful read.
    Read {
        /// The id of the value that was read, or `None` if the key was absent.
        value: Option<u32>,
        version: Option<u64>,
    },
    Write {
        /// The id of the written value.
        value: u32,
        /// The version that was created.
        version: Option<u64>,
    },
    /// A write that is conditional on the key's version.
    CompareAndSet {
        /// The expected version, or 0 if the key had to be absent.
        expected: u64,
        /// The id of the written value.
        value: u32,
        /// The version that was created.
        version: Option<u64>,
    },
    /// The key existed and was deleted.
    Delete {
        /// The version that was created.
        version: Option<u64>,
    },
    /// A rejected compare-and-set: the key did not have this version.
    Refused {
        /// The expected version, or 0 if the key had to be absent.
        version: u64,
    },
    /// A rejected deletion: the key was absent.
    Absent,
}

impl Action {
    pub fn changes_nothing(self) -> bool {
        matches!(self, Action::Read { .. } | Action::Refused { .. } | Action::Absent)
    }

    /// The version and value that the outcome reports. A deletion has no value.
    pub fn reported_version(self) -> Option<(u64, Option<u32>)> {
        match self {
            Action::Read { value: Some(value), version }
            | Action::Write { value, version }
            | Action::CompareAndSet { value, version, .. } => Some((version?, Some(value))),
            Action::Delete { version } => Some((version?, None)),
            Action::Read { value: None, .. } | Action::Refused { .. } | Action::Absent => None,
        }
    }

    /// The value that a read returned.
    pub fn read_value(self) -> Option<u32> {
        match self {
            Action::Read { value, .. } => value,
            Action::Write { .. }
            | Action::CompareAndSet { .. }
            | Action::Delete { .. }
            | Action::Refused { .. }
            | Action::Absent => None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Register {
    /// The number of changes so far.
    pub version: u64,
    /// The id of the current value, or `None` if the key is absent.
    pub value: Option<u32>,
}

impl Register {
    /// The register after an operation, or `None` if the operation is impossible in this state.
    pub fn after(self, action: Action) -> Option<Register> {
        let agrees = |version: Option<u64>, is: u64| version.is_none_or(|reported| reported == is);
        match action {
            Action::Read { value, version } => {
                (value == self.value && agrees(version, self.current())).then_some(self)
            }
            Action::Refused { version } => (version != self.current()).then_some(self),
            Action::Absent => self.value.is_none().then_some(self),
            Action::Write { value, version } => self.change(Some(value), version),
            Action::CompareAndSet { expected, value, version } => {
                self.change(Some(value), version).filter(|_| expected == self.current())
            }
            Action::Delete { version } => self.change(None, version).filter(|_| self.value.is_some()),
        }
    }

    fn change(self, value: Option<u32>, version: Option<u64>) -> Option<Register> {
        let made = self.version + 1;
        version.is_none_or(|reported| reported == made).then_some(Register { version: made, value })
    }

    /// The version that a compare-and-set sees. It is 0 if the key is absent.
    fn current(self) -> u64 {
        if self.value.is_some() { self.version } else { 0 }
    }
}
