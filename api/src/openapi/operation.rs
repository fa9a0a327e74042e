//! Describes one operation: a method on a path, with its parameters, bodies and example.

use schemars::{JsonSchema, SchemaGenerator, json_schema};

use super::{
    parameters::Shared,
    schemas::{self, SchemaFn},
};
use crate::{headers, paths::ENDPOINTS, routes::Endpoint};

#[derive(Default)]
pub struct Operation {
    pub method: &'static str,
    pub path: &'static str,
    /// The name of the function in generated clients. It must never change.
    pub id: &'static str,
    pub summary: &'static str,
    pub description: &'static str,
    pub queries: Vec<SchemaFn>,
    /// Fields of the query's type that have no meaning for this operation.
    pub unused_parameters: &'static [&'static str],
    pub shared: Vec<Shared>,
    pub body: Vec<Content>,
    pub is_body_optional: bool,
    pub responses: Vec<Response>,
    /// Error statuses beyond those that follow from the route, the parameters and the body.
    pub errors: Vec<u16>,
    pub has_etag: bool,
    pub example: Example,
}

pub struct Content {
    pub media_type: &'static str,
    pub schema: SchemaFn,
}

pub struct Response {
    pub status: u16,
    pub description: &'static str,
    pub contents: Vec<Content>,
}

/// The parts of a curl command. `$NAME` stands for a shell variable.
#[derive(Default)]
pub struct Example {
    /// Replace the usual examples of the path's first parameters.
    pub ids: &'static [&'static str],
    pub query: &'static str,
    pub json: &'static str,
    pub options: Vec<&'static str>,
}

pub fn get(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method: "GET", path, id, summary, ..Operation::default() }
}

pub fn post(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method: "POST", ..get(path, id, summary) }
}

pub fn put(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method: "PUT", ..get(path, id, summary) }
}

pub fn patch(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method: "PATCH", ..get(path, id, summary) }
}

pub fn delete(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method: "DELETE", ..get(path, id, summary) }
}

/// The route, the parameters and the body.
impl Operation {
    pub fn endpoint(&self) -> &'static Endpoint {
        let found = ENDPOINTS.iter().find(|one| (one.method, one.path) == (self.method, self.path));
        found.unwrap_or_else(|| panic!("api/src/paths.rs lacks the route of {}", self.id))
    }

    pub fn about(self, description: &'static str) -> Self {
        Self { description, ..self }
    }

    pub fn query<Q: JsonSchema>(mut self) -> Self {
        self.queries.push(Q::json_schema);
        self
    }

    pub fn without(self, unused_parameters: &'static [&'static str]) -> Self {
        Self { unused_parameters, ..self }
    }

    pub fn takes(mut self, parameter: Shared) -> Self {
        self.shared.push(parameter);
        self
    }

    /// The operation reads the replicated state.
    pub fn reads(self) -> Self {
        self.takes(Shared::Consistency).takes(Shared::MinIndex)
    }

    /// The operation starts a run, which continues the caller's trace.
    pub fn continues_trace(self) -> Self {
        self.takes(Shared::Traceparent).takes(Shared::Tracestate)
    }

    /// The operation proposes a command, so an idempotency key makes it safe to repeat.
    pub fn writes(self) -> Self {
        self.takes(Shared::IdempotencyKey).fails(&[409, 422])
    }

    pub fn conditional(self) -> Self {
        self.takes(Shared::IfMatch).takes(Shared::IfAbsent).fails(&[412])
    }

    pub fn body<B: JsonSchema>(self, example: &'static str) -> Self {
        self.body_as(headers::JSON, schemas::of::<B>).json(example)
    }

    pub fn optional_body<B: JsonSchema>(self, example: &'static str) -> Self {
        Self { is_body_optional: true, ..self.body::<B>(example) }
    }

    pub fn body_as(mut self, media_type: &'static str, schema: SchemaFn) -> Self {
        self.body.push(Content { media_type, schema });
        self
    }
}

/// The responses.
impl Operation {
    pub fn ok<R: JsonSchema>(self, description: &'static str) -> Self {
        self.answers::<R>(200, description)
    }

    pub fn answers<R: JsonSchema>(self, status: u16, description: &'static str) -> Self {
        self.empty(status, description).or(headers::JSON, schemas::of::<R>)
    }

    pub fn empty(mut self, status: u16, description: &'static str) -> Self {
        self.responses.push(Response { status, description, contents: Vec::new() });
        self
    }

    /// Adds a form of the body to the latest response.
    pub fn or(mut self, media_type: &'static str, schema: SchemaFn) -> Self {
        let response = self.responses.last_mut().expect("a status comes before its body");
        response.contents.push(Content { media_type, schema });
        self
    }

    pub fn text(self, media_type: &'static str, description: &'static str) -> Self {
        self.empty(200, description).or(media_type, schemas::of::<String>)
    }

    pub fn stream(self, description: &'static str) -> Self {
        self.takes(Shared::LastEventId).text(headers::EVENT_STREAM, description).option("--no-buffer")
    }

    pub fn websocket(self, description: &'static str) -> Self {
        self.empty(101, description)
            .fails(&[426])
            .option("--include --no-buffer -H 'Connection: Upgrade' -H 'Upgrade: websocket'")
            .option("-H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: b3JjIG9yYyBvcmMgb3JjIQ=='")
    }

    /// The response has an `ETag`, although the operation takes no condition.
    pub fn etag(self) -> Self {
        Self { has_etag: true, ..self }
    }

    pub fn fails(mut self, statuses: &[u16]) -> Self {
        self.errors.extend(statuses);
        self
    }
}

/// The example.
impl Operation {
    pub fn example_ids(mut self, ids: &'static [&'static str]) -> Self {
        self.example.ids = ids;
        self
    }

    pub fn example_query(mut self, query: &'static str) -> Self {
        self.example.query = query;
        self
    }

    pub fn option(mut self, curl_option: &'static str) -> Self {
        self.example.options.push(curl_option);
        self
    }

    fn json(mut self, body: &'static str) -> Self {
        self.example.json = body;
        self
    }
}

/// The schema of a file.
pub fn binary(_: &mut SchemaGenerator) -> schemars::Schema {
    json_schema!({"type": "string", "format": "binary"})
}
