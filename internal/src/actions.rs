//! The arguments and outputs of the built-in actions. The compiler checks files against this table. Tests compare
//! it with the code that executes the actions, with the JSON Schema and with the manual.

use orc_api::repo_actions::{COMMENT, GET_ISSUE, LAND, MERGE, PLAN, PULL_REQUEST, REVIEW};
use serde::de::{self, DeserializeOwned, Visitor};

pub const HTTP: &str = "http";

pub struct BuiltIn {
    pub name: &'static str,
    /// The first arguments are the required ones.
    pub arguments: &'static [(&'static str, Kind)],
    pub required_count: usize,
    /// The fields that the output can have.
    pub outputs: &'static [&'static str],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Any,
    Text,
    Count,
    Boolean,
    Map,
    Duration,
    /// A list of HTTP status codes.
    Statuses,
    /// An HTTP method. Servers may define their own.
    Method,
    Choice(&'static [&'static str]),
    /// The output of an approval step.
    Approval,
}

pub const ALL: &[BuiltIn] = &[
    BuiltIn {
        name: HTTP,
        arguments: &[
            ("url", Kind::Text),
            ("method", Kind::Method),
            ("headers", Kind::Map),
            ("body", Kind::Any),
            ("timeout", Kind::Duration),
            ("expect", Kind::Statuses),
            ("maxBytes", Kind::Count),
        ],
        required_count: 1,
        outputs: &["status", "headers", "body"],
    },
    BuiltIn {
        name: PULL_REQUEST,
        arguments: &[
            ("change", Kind::Map),
            ("title", Kind::Text),
            ("body", Kind::Text),
            ("branch", Kind::Text),
        ],
        required_count: 2,
        outputs: &["number", "url", "branch", "commit", "change"],
    },
    BuiltIn {
        name: MERGE,
        arguments: &[
            ("approval", Kind::Approval),
            ("method", Kind::Choice(&["fastForward", "merge", "squash", "rebase"])),
            ("allowMovedBase", Kind::Boolean),
            ("checks", Kind::Map),
        ],
        required_count: 1,
        outputs: &["merged", "commit", "number"],
    },
    BuiltIn {
        name: LAND,
        arguments: &[
            ("change", Kind::Map),
            ("title", Kind::Text),
            ("body", Kind::Text),
            ("branch", Kind::Text),
            ("method", Kind::Choice(&["fastForward", "merge", "squash", "rebase"])),
            ("checks", Kind::Map),
        ],
        required_count: 0,
        outputs: &["done", "merged", "commit", "number", "feedback", "logs", "onto"],
    },
    BuiltIn {
        name: COMMENT,
        arguments: &[("body", Kind::Text), ("issue", Kind::Count), ("pullRequest", Kind::Count)],
        required_count: 1,
        outputs: &["id"],
    },
    BuiltIn {
        name: REVIEW,
        arguments: &[("summary", Kind::Text), ("blocking", Kind::Boolean), ("comments", Kind::Any)],
        required_count: 1,
        outputs: &["number", "commit"],
    },
    BuiltIn {
        name: GET_ISSUE,
        arguments: &[("issue", Kind::Count), ("pictures", Kind::Boolean)],
        required_count: 0,
        outputs: &[
            "number",
            "title",
            "body",
            "author",
            "url",
            "labels",
            "open",
            "confidential",
            "comments",
            "truncated",
            "pictures",
            "pictureNotes",
        ],
    },
    BuiltIn {
        name: PLAN,
        arguments: &[("tasks", Kind::Any), ("label", Kind::Text)],
        required_count: 2,
        outputs: &["done", "feedback", "onto", "tasks"],
    },
];

/// Whether a handler of the user's own worker executes this action.
pub fn is_of_user(action: &str) -> bool {
    !matches!(action, "run" | "agent") && BuiltIn::named(action).is_none()
}

impl BuiltIn {
    pub fn named(name: &str) -> Option<&'static BuiltIn> {
        ALL.iter().find(|action| action.name == name)
    }

    pub fn argument_names(&self) -> Vec<&'static str> {
        self.arguments.iter().map(|(name, _)| *name).collect()
    }
}

/// Whether the table lists each field of this output of the action.
pub fn lists_output(name: &str, output: &serde_json::Value) -> bool {
    let listed = BuiltIn::named(name).map_or(&[][..], |action| action.outputs);
    output.as_object().is_some_and(|fields| fields.keys().all(|field| listed.contains(&field.as_str())))
}

/// Whether the struct `T` reads exactly the arguments of the action with this name.
pub fn is_read_by<T: DeserializeOwned>(name: &str) -> bool {
    let mut listed = BuiltIn::named(name).map(BuiltIn::argument_names).unwrap_or_default();
    listed.sort_unstable();
    names_of::<T>() == listed
}

/// The sorted names of the fields or variants that `T` reads.
pub fn names_of<T: DeserializeOwned>() -> Vec<&'static str> {
    let mut names = Vec::new();
    T::deserialize(Names(&mut names)).ok();
    names.sort_unstable();
    names
}

/// Records the names that a type asks for, and then fails.
struct Names<'n>(&'n mut Vec<&'static str>);

impl<'de> de::Deserializer<'de> for Names<'_> {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("only names are read"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.0.extend_from_slice(names);
        self.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.deserialize_struct(name, names, visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}
