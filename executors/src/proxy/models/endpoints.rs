//! Decides which requests may carry the real key: those whose answer states their whole cost, and that do not
//! make the provider contact other hosts.

use std::collections::BTreeMap;

use hyper::Method;
use orc_internal::json_text;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::usage::tier_of;

const MODEL_BYTES_MAX: usize = 100;
/// The beginnings of the types of tools that reach no other host and have no fee.
const LOCAL_TOOLS: [&str; 10] = [
    "custom",
    "function",
    "namespace",
    "bash_",
    "text_editor_",
    "computer",
    "memory_",
    "tool_search",
    "local_shell",
    "apply_patch",
];
/// Fields that start work at the provider, or that use data which is stored under the key.
const REMOTE_FIELDS: [&str; 8] = [
    "mcp_servers",
    "container",
    "conversation",
    "background",
    "web_search_options",
    "prompt",
    "cachedContent",
    "cached_content",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Anthropic,
    OpenAi,
    Gemini,
}

impl Api {
    /// The first segment of the API's paths at the proxy.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Anthropic => "anthropic",
            Self::OpenAi => "openai",
            Self::Gemini => "gemini",
        }
    }
}

/// A request that may be passed on.
pub(super) struct Call {
    pub(super) api: Api,
    pub(super) model: String,
    /// The ending that the requested speed adds to the name of the price.
    pub(super) tier: &'static str,
    pub(super) is_paid: bool,
    pub(super) body: Vec<u8>,
}

impl Call {
    /// Returns the call, or the reason for its refusal.
    pub(super) fn read(api: Api, method: &Method, path: &str, body: &[u8]) -> Result<Self, &'static str> {
        let endpoint = endpoint(api, path).filter(|_| method == Method::POST);
        let (is_paid, model) =
            endpoint.ok_or("the proxy passes on only the calls whose cost it can count")?;
        let malformed = |_: serde_json::Error| "the body is not a JSON object";
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(body).map_err(malformed)?;
        let request = json_text::parse(body).map_err(malformed)?;
        let model = model.or(request["model"].as_str()).filter(|model| is_name(model, "-._:/@[]"));
        let model = model.ok_or("the request names no valid model")?;
        if has_remote_work(api, &request) || has_remote_file(&request) {
            return Err(
                "the provider's own tools and downloads, such as web search, would bypass `sandbox.hosts`",
            );
        }
        if path == "chat/completions" && request["stream"] == true {
            let options = orc_api::raw(&json!({ "include_usage": true })).map_err(malformed)?;
            fields.insert("stream_options".to_owned(), options);
        }
        let tier = tier_of(&request["speed"]).max(tier_of(&request["service_tier"])).unwrap_or_default();
        // Written anew, the body has each field once, so the provider reads the same model.
        Ok(Self {
            api,
            model: model.to_owned(),
            tier,
            is_paid,
            body: serde_json::to_vec(&fields).map_err(malformed)?,
        })
    }
}

/// Returns whether the endpoint is paid, and the model if the path names it.
fn endpoint(api: Api, path: &str) -> Option<(bool, Option<&str>)> {
    match (api, path) {
        (Api::Anthropic, "v1/messages") | (Api::OpenAi, "responses" | "chat/completions") => {
            Some((true, None))
        }
        (Api::Anthropic, "v1/messages/count_tokens") => Some((false, None)),
        (Api::Gemini, _) => {
            let rest = path.strip_prefix("v1beta/models/").or_else(|| path.strip_prefix("v1/models/"))?;
            match rest.split_once(':').filter(|(model, _)| is_name(model, "-._"))? {
                (model, "generateContent" | "streamGenerateContent") => Some((true, Some(model))),
                (model, "countTokens") => Some((false, Some(model))),
                _ => None,
            }
        }
        _ => None,
    }
}

fn is_name(model: &str, signs: &str) -> bool {
    (1..=MODEL_BYTES_MAX).contains(&model.len())
        && model.chars().all(|sign| sign.is_ascii_alphanumeric() || signs.contains(sign))
}

fn has_remote_work(api: Api, request: &Value) -> bool {
    let is_set =
        |value: &Value| !(value.is_null() || *value == false || value.as_array().is_some_and(Vec::is_empty));
    let is_local = |tool: &Value| match api {
        Api::Gemini => {
            tool.as_object().is_some_and(|tool| tool.keys().all(|kind| kind.starts_with("function")))
        }
        Api::Anthropic | Api::OpenAi => {
            tool["type"].as_str().is_none_or(|kind| LOCAL_TOOLS.iter().any(|local| kind.starts_with(local)))
                && !has_remote_work(api, tool)
        }
    };
    let tools = &request["tools"];
    // Codex declares its tools in an item of the input.
    let mut items = request["input"].as_array().into_iter().flatten();
    REMOTE_FIELDS.iter().any(|field| is_set(&request[*field]))
        || items.any(|item| item["type"] == "additional_tools" && has_remote_work(api, item))
        || !tools.as_array().map_or(tools.is_null(), |tools| tools.iter().all(is_local))
}

/// Whether a message has an image or a document that the provider would download.
fn has_remote_file(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_remote_file),
        Value::Object(fields) => fields.iter().any(|(name, value)| match name.as_str() {
            // The definitions, arguments and results of tools are free-form.
            "tools" | "args" | "response" => false,
            "input" if value.is_object() => false,
            "source" if value["type"] == "url" => true,
            "image_url" | "file_url" | "file_id" | "fileUri" | "file_uri" => {
                value.as_str().or(value["url"].as_str()).is_some_and(|url| !url.starts_with("data:"))
            }
            _ => has_remote_file(value),
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(api: Api, path: &str, fields: &str) -> Option<Call> {
        Call::read(api, &Method::POST, path, format!(r#"{{"model":"m"{fields}}}"#).as_bytes()).ok()
    }

    #[test]
    fn only_metered_endpoints_are_passed_on() {
        for (api, path, expected) in [
            (Api::Anthropic, "v1/messages", Some(true)),
            (Api::Anthropic, "v1/messages/count_tokens", Some(false)),
            (Api::Anthropic, "v1/messages/batches", None),
            (Api::OpenAi, "responses", Some(true)),
            (Api::OpenAi, "files", None),
            (Api::Gemini, "v1beta/models/g-2.5:streamGenerateContent", Some(true)),
            (Api::Gemini, "v1beta/models/../g:generateContent", None),
            (Api::Gemini, "v1beta/models/g:batchGenerateContent", None),
        ] {
            assert_eq!(read(api, path, "").map(|call| call.is_paid), expected, "{path}");
        }
    }

    #[test]
    fn the_provider_is_no_way_around_the_list_of_hosts() {
        let anthropic = (Api::Anthropic, "v1/messages");
        let (openai, gemini) = ((Api::OpenAi, "responses"), (Api::Gemini, "v1/models/g:generateContent"));
        for ((api, path), field, passes) in [
            (anthropic, r#""tools":[{"name":"WebFetch"}]"#, true),
            (anthropic, r#""tools":[{"type":"web_fetch_1"}]"#, false),
            (anthropic, r#""mcp_servers":[{}]"#, false),
            (anthropic, r#""messages":[{"content":[{"source":{"type":"url"}}]}]"#, false),
            (anthropic, r#""messages":[{"content":[{"input":{"file_url":"a"}}]}]"#, true),
            (openai, r#""input":[{"image_url":"data:a"}]"#, true),
            (openai, r#""input":[{"image_url":"https://a.test"}]"#, false),
            (openai, r#""tools":[{"type":"namespace","tools":[{"type":"mcp"}]}]"#, false),
            (openai, r#""input":[{"file_id":"a"}]"#, false),
            (openai, r#""input":[{"type":"additional_tools","tools":[{"type":"custom"}]}]"#, true),
            (openai, r#""input":[{"type":"additional_tools","tools":[{"type":"web_search"}]}]"#, false),
            (openai, r#""background":true"#, false),
            (gemini, r#""tools":[{"functionDeclarations":[]}]"#, true),
            (gemini, r#""tools":[{"urlContext":{}}]"#, false),
        ] {
            assert_eq!(read(api, path, &format!(",{field}")).is_some(), passes, "{field}");
        }
    }

    #[test]
    fn a_stream_of_completions_names_one_model_and_reports_its_usage() {
        let call = read(Api::OpenAi, "chat/completions", r#","model":"n","stream":true"#).unwrap();
        assert_eq!(call.model, "n");
        assert_eq!(call.body, br#"{"model":"n","stream":true,"stream_options":{"include_usage":true}}"#);
    }

    #[test]
    fn a_request_with_the_reserved_key_is_refused() {
        assert!(read(Api::OpenAi, "responses", r#","a":{"$serde_json::private::RawValue":"1"}"#).is_none());
    }
}
