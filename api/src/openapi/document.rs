//! Assembles the OpenAPI 3.1 document from the table of operations.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{
    manual,
    operation::{Content, Operation, Response},
    operations::{self, Area},
    parameters::{self, Shared},
    schemas::{self, Schemas},
};
use crate::{Problem, StateChanged, StreamReset, headers};

const SERVER: &str = "http://127.0.0.1:7420";
const COMMAND_WIDTH: usize = 120;

const DESCRIPTION: &str = "Every node of a cluster serves the whole API. The [manual](/docs/reference/http-api) \
    has the rules that all operations share.\n\nLater versions may add operations, fields of responses, and values \
    of enumerations in responses. `x-extensible-enum` lists the values of this version, and `x-codes` its error \
    codes for each status. `x-need` says [what an operation requires](/docs/reference/access) of its caller \
    if access is on. Operations that need `admin` or `identified` require a token in every access mode.";

/// The statuses that any request can get.
pub const COMMON_ERRORS: [u16; 6] = [400, 401, 403, 429, 500, 503];
pub const BODY_ERRORS: [u16; 4] = [408, 413, 415, 422];

/// Each error status with the name of its response and its meaning.
const ERRORS: [(u16, &str, &str); 20] = [
    (400, "BadRequest", "The request cannot be read, or has an unknown field or parameter."),
    (401, "Unauthenticated", "The request has no valid credential."),
    (403, "Forbidden", "The caller, its origin or its connection is not allowed."),
    (404, "NotFound", "Nothing has this name or id."),
    (405, "MethodNotAllowed", "The path does not support this method."),
    (408, "RequestTimeout", "The body took too long to arrive."),
    (409, "Conflict", "The current state does not allow the operation."),
    (410, "Gone", "The data is no longer kept."),
    (412, "PreconditionFailed", "The resource has another version."),
    (413, "PayloadTooLarge", "The body or a value is too large."),
    (415, "UnsupportedMediaType", "The body has another media type or is compressed."),
    (416, "RangeNotSatisfiable", "The range is outside of the file."),
    (422, "ValidationFailed", "A value is invalid, or the idempotency key was used for another request."),
    (426, "UpgradeRequired", "The request did not ask for a WebSocket."),
    (428, "PreconditionRequired", "Reserved."),
    (429, "TooManyRequests", "A queue is full or a limit is reached."),
    (500, "Internal", "The node failed. Its log has the reason."),
    (503, "Unavailable", "This node cannot serve the request now. Try again, or use another node."),
    (504, "ComponentTimeout", "The component did not reply in time."),
    (507, "InsufficientStorage", "The node is low on disk space or memory."),
];

pub fn build() -> Value {
    let mut builder = Builder { schemas: Schemas::new(), shared: Map::new() };
    let (mut paths, mut tags) = (json!({}), Vec::new());
    for area in operations::all() {
        for operation in &area.operations {
            let place = &mut paths[operation.path.replace("{*", "{")][operation.method.to_lowercase()];
            assert!(place.is_null(), "{} {} is described twice", operation.method, operation.path);
            *place = builder.operation(&area, operation);
        }
        tags.push(json!({"name": area.name, "x-displayName": area.title, "description": area.description}));
    }
    // These types are the data of events in streams.
    builder.schemas.output(schemas::of::<StateChanged>);
    builder.schemas.output(schemas::of::<StreamReset>);
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "orc",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/", "description": "The node that serves this document."}],
        "tags": tags,
        "paths": paths,
        "components": {
            "responses": builder.error_responses(),
            "parameters": builder.shared,
            "headers": parameters::response_headers(),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    });
    builder.schemas.finish(&mut document);
    document
}

pub fn error_name(status: u16) -> &'static str {
    ERRORS
        .iter()
        .find(|(known, ..)| *known == status)
        .unwrap_or_else(|| panic!("describe the status {status}"))
        .1
}

struct Builder {
    schemas: Schemas,
    /// The shared parameters that are in use.
    shared: Map<String, Value>,
}

impl Builder {
    fn operation(&mut self, area: &Area, operation: &Operation) -> Value {
        let need = manual::need(operation.endpoint());
        let mut value = json!({
            "operationId": operation.id,
            "summary": operation.summary,
            "tags": [area.name],
            "parameters": self.parameters(operation),
            "responses": self.responses(operation),
            "security": if need == "open" { json!([]) } else { json!([{"token": []}]) },
            "x-codeSamples": [{"lang": "Shell", "label": "curl", "source": curl(operation, &need)}],
            "x-need": need,
        });
        if operation.endpoint().serves_public_runs() {
            value["security"] = json!([{"token": []}, {}]);
        }
        if !operation.description.is_empty() {
            value["description"] = operation.description.into();
        }
        if !operation.body.is_empty() {
            let mut content = contents(&operation.body, |schema| self.schemas.input(schema));
            let example = operation.example.json;
            if !example.is_empty() && !example.contains('$') {
                content[headers::JSON]["example"] =
                    serde_json::from_str(example).expect("the example is JSON");
            }
            value["requestBody"] = json!({"required": !operation.is_body_optional, "content": content});
        }
        value
    }

    fn parameters(&mut self, operation: &Operation) -> Vec<Value> {
        let mut all = Vec::new();
        for parameter in parameters::of_path(operation.path) {
            all.push(json!({
                "name": parameter.name,
                "in": "path",
                "required": true,
                "description": parameter.description,
                "schema": self.schemas.input(parameter.schema),
            }));
        }
        for query in &operation.queries {
            let query = self.schemas.input(*query);
            for (name, schema) in query["properties"].as_object().cloned().unwrap_or_default() {
                if !operation.unused_parameters.contains(&name.as_str()) {
                    all.push(query_parameter(&query, name, schema));
                }
            }
        }
        for shared in &operation.shared {
            self.shared.insert(format!("{shared:?}"), shared.definition());
            all.push(reference("parameters", &format!("{shared:?}")));
        }
        all
    }

    fn responses(&mut self, operation: &Operation) -> Value {
        let mut all = json!({});
        for response in &operation.responses {
            let mut value = json!({"description": response.description, "headers": response_headers(operation, response)});
            if !response.contents.is_empty() {
                value["content"] = contents(&response.contents, |schema| self.schemas.output(schema));
            }
            all[response.status.to_string()] = value;
        }
        let mut errors = BTreeSet::from_iter(COMMON_ERRORS.iter().chain(&operation.errors));
        errors.extend(operation.path.contains('{').then_some(&404));
        errors.extend(operation.endpoint().adds_data.then_some(&507));
        errors.extend(BODY_ERRORS.iter().filter(|_| !operation.body.is_empty()));
        for status in errors {
            all[status.to_string()] = reference("responses", error_name(*status));
        }
        all
    }

    fn error_responses(&mut self) -> Value {
        let (mut all, known) = (json!({}), manual::error_codes());
        for (status, name, description) in ERRORS {
            let codes =
                known.iter().filter(|error| error.statuses.contains(&status)).map(|error| &error.code);
            let mut schema = self.schemas.output(schemas::of::<Problem>);
            // openapi-generator reports `properties` beside a `$ref` as an error.
            schema["x-codes"] = json!(codes.collect::<Vec<_>>());
            all[name] =
                json!({"description": description, "content": {headers::PROBLEM_JSON: {"schema": schema}}});
            if matches!(status, 429 | 503) {
                all[name]["headers"]["Retry-After"] = reference("headers", "Retry-After");
            }
        }
        all
    }
}

fn query_parameter(query: &Value, name: String, mut schema: Value) -> Value {
    schemas::remove_null(&mut schema);
    let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
    let is_required = query["required"].as_array().is_some_and(|names| names.contains(&name.as_str().into()));
    json!({"name": name, "in": "query", "required": is_required, "description": description, "schema": schema})
}

/// Several schemas with the same media type become alternatives.
fn contents(contents: &[Content], mut generate: impl FnMut(schemas::SchemaFn) -> Value) -> Value {
    let mut all = json!({});
    for content in contents {
        let (place, schema) = (&mut all[content.media_type]["schema"], generate(content.schema));
        *place = if place.is_null() { schema } else { json!({"anyOf": [place.take(), schema]}) };
    }
    all
}

fn response_headers(operation: &Operation, response: &Response) -> Value {
    let takes = |wanted: fn(&Shared) -> bool| operation.shared.iter().any(wanted);
    let present = [
        ("Orc-Index", true),
        ("Location", matches!(response.status, 201 | 202 | 302)),
        ("Idempotent-Replayed", takes(|shared| matches!(shared, Shared::IdempotencyKey))),
        (
            "ETag",
            operation.has_etag
                || takes(|shared| matches!(shared, Shared::IfAbsent | Shared::IfChanged | Shared::Range)),
        ),
    ];
    let names = present.into_iter().filter(|(_, is_present)| *is_present);
    names.map(|(name, _)| (name, reference("headers", name))).collect()
}

fn reference(kind: &str, name: &str) -> Value {
    json!({"$ref": format!("#/components/{kind}/{name}")})
}

fn curl(operation: &Operation, need: &str) -> String {
    let example = &operation.example;
    let mut url = format!("{SERVER}{}", operation.path.replace("{*", "{"));
    for (place, parameter) in parameters::of_path(operation.path).iter().enumerate() {
        let value = example.ids.get(place).unwrap_or(&parameter.example);
        url = url.replace(&format!("{{{}}}", parameter.name), value);
    }
    if !example.query.is_empty() {
        url = format!("\"{url}?{}\"", example.query);
    }
    let has_body = !example.json.is_empty() || example.options.iter().any(|text| text.contains("--data"));
    let is_implied = operation.method == if has_body { "POST" } else { "GET" };
    let mut parts = vec![if is_implied { url } else { format!("-X {} {url}", operation.method) }];
    let has_cookie = example.options.iter().any(|text| text.starts_with("--cookie"));
    if matches!(need, "admin" | "identified") && !has_cookie {
        parts.push("-H \"Authorization: Bearer $ORC_TOKEN\"".to_owned());
    }
    parts.extend(example.options.iter().map(|option| (*option).to_owned()));
    parts.extend((!example.json.is_empty()).then(|| format!("--json {}", shell_quoted(example.json))));
    parts.iter().fold("curl".to_owned(), |command, part| {
        let fits = command.lines().last().unwrap_or_default().len() + part.len() < COMMAND_WIDTH;
        format!("{command}{}{part}", if fits { " " } else { " \\\n    " })
    })
}

/// Puts a text in single quotes. Shell variables stay outside of the quotes.
fn shell_quoted(text: &str) -> String {
    let mut pieces = text.split('$');
    let first = format!("'{}", pieces.next().unwrap_or_default());
    let quoted = pieces.fold(first, |quoted, piece| {
        let end = piece.find(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
        let (name, rest) = piece.split_at(end.unwrap_or(piece.len()));
        format!("{quoted}'${name}'{rest}")
    });
    quoted + "'"
}
