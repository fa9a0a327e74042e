//! The schemas that cannot be derived: values with their own text format, and JSON without a Rust type.

use std::{borrow::Cow, marker::PhantomData};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use super::{
    manual::{self, ClusterSetting},
    schemas::PARTIAL_MARK,
};
use crate::{Millis, PacedTask, Priority, Timestamp, TokenTtl, When, setup::TaskCredential};

/// Implements [`JsonSchema`] under the type's name. The closure's parameter is the generator.
macro_rules! schemas {
    ($($name:ident: |$generator:pat_param| $schema:expr;)+) => {
        $(impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema($generator: &mut SchemaGenerator) -> Schema {
                $schema
            }
        })+
    };
}

/// Declares types that stand for a `String` with a pattern and a maximum length.
macro_rules! texts {
    ($($name:ident: $pattern:expr, $length_max:literal, $description:literal;)+) => {
        $(pub struct $name;)+
        schemas! {$($name: |_| json_schema!({
            "type": "string", "pattern": $pattern, "maxLength": $length_max, "description": $description,
        });)+}
    };
}

texts! {
    Name: "^[a-z0-9][a-z0-9._-]*$", 63,
        "The name of a workflow or component: lower-case letters, digits and `._-`.";
    ScheduleName: "^[a-z0-9][a-z0-9._-]*$", 127, "The name of a schedule: lower-case letters, digits and `._-`.";
    AnyScheduleName: "^([a-z0-9][a-z0-9._-]{0,126}|[A-Za-z0-9._/-]{1,200}/[.]orc/[^/]+:[a-z0-9][a-z0-9._-]{0,62})$", 1_400,
        "The name of a schedule, or `REPO/FILE:TRIGGER` for the schedule of a repository.";
    StateKey: r"^[A-Za-z0-9_:/-]+(\.[A-Za-z0-9_:/-]+)*$", 512,
        "The name of a state key: parts of letters, digits and `_-:/`, with dots between them.";
    Glob: r"^[^.]+(\.[^.]+)*$", 512,
        "A name or pattern. `*` matches any text within one part, and `**` matches any number of parts.";
    EventType: r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$", 128,
        "The type of an event: words of letters, digits and `_-`, with dots between them.";
    SecretName: "^([A-Za-z0-9._/-]{1,200}:){0,2}[A-Z0-9_]{1,64}$", 466,
        "The name of a secret: capital letters, digits and underscores, after an optional `REPO:` or `REPO:ENVIRONMENT:`.";
    TokenName: "^[A-Za-z0-9._@/+-]+$", 64, "The name of a token: letters, digits and `._-@/+`.";
    RunId: "^run_[0-7][0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{25}$", 30, "The id of a run.";
    NodeId: "^(node-)?[0-9]+$", 25, "The id of a node, such as `node-3`. The number alone works, too.";
}

pub struct Object;
pub struct WorkflowDefinition;
pub struct ProblemCode;
pub struct ClusterConfig;
/// The body of `POST /tasks`.
pub struct NewTasks;

schemas! {
    Timestamp: |_| json_schema!({
        "type": "string",
        "format": "date-time",
        "description": "An RFC 3339 time, such as `2026-11-22T04:11:08.250Z`. Responses are in UTC.",
    });
    Millis: |generator| match generator.contract().is_serialize() {
        true => json_schema!({"type": "integer", "minimum": 0, "description": "A duration in milliseconds."}),
        false => json_schema!({
            "description": "A duration: milliseconds, or text with the unit `ms`, `s`, `m`, `h` or `d`.",
            "anyOf": [
                generator.subschema_for::<u64>(),
                {"type": "string", "pattern": "^([0-9]+ *|(([0-9]+([.][0-9]*)?|[.][0-9]+) *(ms|s|m|h|d) *)+)$"},
            ],
        }),
    };
    When: |generator| json_schema!({
        "description": "A time, or a duration from now.",
        "anyOf": [generator.subschema_for::<Timestamp>(), generator.subschema_for::<Millis>()],
    });
    TokenTtl: |generator| json_schema!({
        "description": "How long a token is valid: a duration from 1 second to 3,650 days, or `never`.",
        "anyOf": [generator.subschema_for::<Millis>(), {"type": "string", "enum": ["never"]}],
    });
    Priority: |generator| {
        let level = json!({"type": "integer", "minimum": 1, "maximum": 5});
        let name = json!({"type": "string", "enum": ["LOW", "NORMAL", "HIGH", "CRITICAL", "URGENT"]});
        let is_output = generator.contract().is_serialize();
        let mut schema = if is_output { level } else { json!({"anyOf": [level, name]}) };
        schema["description"] = "A priority: 1 is `LOW`, 2 `NORMAL`, 3 `HIGH`, 4 `CRITICAL`, 5 `URGENT`.".into();
        Schema::try_from(schema).expect("an object is a schema")
    };
    TaskCredential: |_| json_schema!({"type": "string", "description": "A token that ends with its attempt."});
    Object: |_| json_schema!({"type": "object", "additionalProperties": true, "description": "Any JSON object."});
    WorkflowDefinition: |_| json_schema!({
        "type": "object",
        "additionalProperties": true,
        "description": "A [workflow file](/docs/reference/workflow-file). \
                        `GET /api/v1/schemas/workflow.json` returns its JSON Schema.",
    });
    ProblemCode: |_| json_schema!({
        "type": "string",
        "enum": crate::codes::ALL,
        "description": "The code of a failed request. [Errors](/docs/reference/errors) explains each code.",
    });
    NewTasks: |generator| {
        let task = generator.subschema_for::<PacedTask>();
        json_schema!({
            "description": "One task, or a list of tasks that are created together.",
            "anyOf": [task, {"type": "array", "items": task, "minItems": 1, "maxItems": 1000}],
        })
    };
    ClusterConfig: |generator| cluster_config(generator);
}

/// An item of a list whose query can select fields.
pub struct Partial<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for Partial<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("Partial{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = T::json_schema(generator);
        schema.insert(PARTIAL_MARK.into(), true.into());
        let description = schema.get("description").and_then(Value::as_str).unwrap_or_default();
        let description =
            format!("{description} With the parameter `fields`, only those fields are present.");
        schema.insert("description".into(), description.into());
        schema
    }
}

/// Adds `type` as the other name of a task's `action`. Derived schemas have no aliases.
pub fn add_type_alias(schema: &mut Schema) {
    let properties = schema.get_mut("properties").expect("a task has fields");
    properties["type"] = properties["action"].clone();
    properties["type"]["description"] = "Another name for `action`. Give only one of the two.".into();
    schema.insert("not".into(), json!({"required": ["action", "type"]}));
}

/// The schema of an `open_enum!`, from the attributes of the type and of each value.
pub fn open_enum(attributes: &[&str], values: &[(&str, &[&str])]) -> Schema {
    let meanings = values.iter().map(|(text, attributes)| format!("- `{text}`: {}", doc_comment(attributes)));
    json_schema!({
        "type": "string",
        "enum": values.iter().map(|(text, _)| text).collect::<Vec<_>>(),
        "description": format!("{}\n\n{}", doc_comment(attributes), meanings.collect::<Vec<_>>().join("\n")),
    })
}

/// Joins the texts of attributes such as `doc = r" Text."`.
fn doc_comment(attributes: &[&str]) -> String {
    let texts =
        attributes.iter().filter_map(|text| text.strip_prefix("doc")?.split_once('"')?.1.rsplit_once('"'));
    texts.map(|(text, _)| text.trim()).collect::<Vec<_>>().join(" ")
}

fn cluster_config(generator: &mut SchemaGenerator) -> Schema {
    let group = |description: &str| json!({"type": "object", "description": description, "additionalProperties": false, "properties": Map::new()});
    let mut root = group("The [settings of the cluster](/docs/reference/settings#settings-of-the-cluster).");
    for setting in manual::cluster_settings() {
        let (parent, name) = match setting.name.split_once('.') {
            None => (&mut root, setting.name.as_str()),
            Some((prefix, name)) => {
                let parent = &mut root["properties"][prefix];
                if parent.is_null() {
                    *parent = group(&format!("The settings whose names begin with `{prefix}.`."));
                }
                (parent, name)
            }
        };
        parent["properties"][name] = setting_schema(&setting, generator);
    }
    Schema::try_from(root).expect("an object is a schema")
}

fn setting_schema(setting: &ClusterSetting, generator: &mut SchemaGenerator) -> Value {
    let count = |text: &str| text.replace(',', "").parse::<u64>().ok();
    let mut schema = match setting.default.as_str() {
        "" => json!({}),
        "true" | "false" => json!({"type": "boolean"}),
        default if count(default).is_some() => {
            let (min, max) = setting.range.split_once(" to ").expect("a count has a range");
            json!({"type": "integer", "minimum": count(min), "maximum": count(max)})
        }
        _ => generator.subschema_for::<Millis>().into(),
    };
    let (first, rest) = setting.meaning.split_at(1);
    schema["description"] = format!("{}{rest}.", first.to_uppercase()).into();
    schema
}
