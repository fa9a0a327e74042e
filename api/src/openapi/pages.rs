//! Renders the OpenAPI document as pages of the manual: one for each area, the routes and the types.

use serde_json::Value;

use super::{
    document::{BODY_ERRORS, COMMON_ERRORS},
    manual, operations,
    schemas::{OPEN_ENUM, PREFIX},
};

const NOTICE: &str =
    "<!-- Generated from api/src. Do not edit: run ORC_WRITE_DOCS=1 cargo test -p orc-api -->";

/// The name and the Markdown of each page.
pub fn all(document: &Value) -> Vec<(&'static str, String)> {
    let mut pages = vec![("routes", routes()), ("types", types(document))];
    for area in operations::all() {
        let mut blocks =
            vec![format!("# API: {}", area.title), NOTICE.to_owned(), area.description.to_owned()];
        blocks.push(
            "[HTTP API](../reference/http-api.md) has the rules, headers and errors of all calls.".into(),
        );
        for operation in &area.operations {
            let path = operation.path.replace("{*", "{");
            let value = &document["paths"][&path][operation.method.to_lowercase()];
            blocks.extend(call(document, &format!("{} {path}", operation.method), value));
        }
        pages.push((area.name, page(&blocks)));
    }
    pages
}

fn routes() -> String {
    let introduction = "Each route has a [need](../reference/access.md#roles). Paths are under `/api/v1`, \
                        except `/docs/`, `/healthz`, `/metrics` and `/readyz`. `HEAD` has the need of `GET`. \
                        A route with \"public\" needs no credential for a [public \
                        run](../guides/teams.md#make-runs-public).";
    page(&["# API: Routes".to_owned(), NOTICE.to_owned(), introduction.to_owned(), manual::route_table()])
}

fn call(document: &Value, route: &str, operation: &Value) -> Vec<String> {
    let need = text(&operation["x-need"]);
    let (mut own, mut shared) = (Vec::new(), Vec::new());
    for parameter in items(&operation["parameters"]) {
        match resolve(document, parameter) {
            Some(found) => shared.push(format!("`{}`", text(&found["name"]))),
            None => own.push(parameter_row(parameter)),
        }
    }
    let mut blocks = vec![
        format!("## {}", text(&operation["summary"])),
        format!("`{route}` · [need](../reference/access.md#roles): {need}"),
        text(&operation["description"]).to_owned(),
        format!("```console\n$ {}\n```", text(&operation["x-codeSamples"][0]["source"])),
        table(&["parameter", "type", "meaning"], &own),
    ];
    let body = &operation["requestBody"];
    let mut sentences = Vec::new();
    if !body.is_null() {
        let optional = if body["required"] == true { "" } else { " (optional)" };
        sentences.push(format!("Body{optional}: {}.", content(&body["content"])));
    }
    sentences.extend((!shared.is_empty()).then(|| format!("Also takes {}.", shared.join(", "))));
    blocks.extend([sentences.join(" "), responses(document, &operation["responses"])]);
    blocks
}

fn parameter_row(parameter: &Value) -> Vec<String> {
    let name = text(&parameter["name"]);
    let name = match (text(&parameter["in"]), parameter["required"] == true) {
        ("path", _) => format!("`{{{name}}}`"),
        (_, true) => format!("`{name}`, required"),
        (_, false) => format!("`{name}`"),
    };
    vec![name, type_of(&parameter["schema"]), text(&parameter["description"]).to_owned()]
}

fn responses(document: &Value, responses: &Value) -> String {
    let is_common =
        |status: &str| COMMON_ERRORS.iter().chain(&BODY_ERRORS).any(|one| one.to_string() == status);
    let row = |(status, response): (&String, &Value)| match resolve(document, response) {
        Some(error) => vec![status.clone(), link("Problem"), text(&error["description"]).to_owned()],
        None => {
            vec![status.clone(), content(&response["content"]), text(&response["description"]).to_owned()]
        }
    };
    let rows: Vec<_> = fields(responses).filter(|(status, _)| !is_common(status)).map(row).collect();
    table(&["status", "body", "meaning"], &rows)
}

fn content(content: &Value) -> String {
    let form = |(media_type, form): (&String, &Value)| match media_type.as_str() {
        crate::headers::JSON => type_of(&form["schema"]),
        other => format!("`{other}`"),
    };
    fields(content).map(form).collect::<Vec<_>>().join(" or ")
}

fn types(document: &Value) -> String {
    let introduction = "The bodies of the [HTTP API](../reference/http-api.md). A field with `?` is optional in a \
                        request, and may be absent in a response. A name such as `tasks.retention` stands for a field \
                        inside an object.";
    let mut blocks = vec!["# API: Types".to_owned(), NOTICE.to_owned(), introduction.to_owned()];
    for (name, schema) in fields(&document["components"]["schemas"]) {
        blocks.extend([format!("## {name}"), text(&schema["description"]).to_owned()]);
        blocks.push(match schema.get("properties") {
            Some(_) => table(&["field", "type", "meaning"], &field_rows("", schema)),
            None => format!("Type: {}.", type_of(schema)),
        });
    }
    page(&blocks).replace("(types.md#", "(#")
}

fn field_rows(prefix: &str, object: &Value) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for (name, field) in fields(&object["properties"]) {
        if field.get("properties").is_some() {
            rows.extend(field_rows(&format!("{prefix}{name}."), field));
            continue;
        }
        let mark = if items(&object["required"]).any(|required| required == name) { "" } else { "?" };
        rows.push(vec![
            format!("`{prefix}{name}{mark}`"),
            type_of(field),
            text(&field["description"]).to_owned(),
        ]);
    }
    rows
}

fn type_of(schema: &Value) -> String {
    let either = |words: Vec<String>| words.join(" or ");
    if let Some(target) = schema["$ref"].as_str() {
        return link(target.trim_start_matches(PREFIX));
    }
    if let Some(Value::Array(alternatives)) = schema.get("anyOf").or(schema.get("oneOf")) {
        return either(alternatives.iter().map(type_of).collect());
    }
    let listed = items(&schema["enum"]).chain(items(&schema[OPEN_ENUM]));
    let values = listed.chain(schema.get("const")).filter_map(Value::as_str);
    let values: Vec<_> = values.map(|value| format!("`{value}`")).collect();
    if !values.is_empty() {
        return values.join(", ");
    }
    let named = |name: &Value| match text(name) {
        "array" => format!("list of {}", type_of(&schema["items"])),
        "object" if schema["additionalProperties"].is_object() => {
            format!("map of {}", type_of(&schema["additionalProperties"]))
        }
        "" => "any".to_owned(),
        other => other.to_owned(),
    };
    match &schema["type"] {
        Value::Array(names) => either(names.iter().map(named).collect()),
        name => named(name),
    }
}

fn link(name: &str) -> String {
    format!("[{name}](types.md#{})", name.to_lowercase())
}

/// Empty if there are no rows.
fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let cell = |text: &String| text.replace('|', "\\|").replace('\n', " ");
    let line = |row: &Vec<String>| format!("\n| {} |", row.iter().map(cell).collect::<Vec<_>>().join(" | "));
    let lines: String = rows.iter().map(line).collect();
    if lines.is_empty() {
        lines
    } else {
        format!("| {} |\n|{}{lines}", header.join(" | "), "---|".repeat(header.len()))
    }
}

/// Joins the blocks of a page. Links to the served manual become links to its files.
fn page(blocks: &[String]) -> String {
    let blocks: Vec<&str> = blocks.iter().map(String::as_str).filter(|block| !block.is_empty()).collect();
    let whole = blocks.join("\n\n") + "\n";
    let mut pieces = whole.split("](/docs/");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |page, piece| {
        let (file, rest) = piece.split_at(piece.find(['#', ')']).expect("a link ends"));
        format!("{page}](../{file}.md{rest}")
    })
}

/// The target of a reference, or `None` if `value` is not a reference.
fn resolve<'d>(document: &'d Value, value: &Value) -> Option<&'d Value> {
    document.pointer(value["$ref"].as_str()?.trim_start_matches('#'))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
