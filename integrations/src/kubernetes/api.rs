//! Calls the API server of Kubernetes about the pods and Secrets of one pool, and about evictions.

use std::{path::Path, time::Duration};

use orc_internal::outside::{Credential, Health};
use reqwest::{Certificate, Method, StatusCode, Url, header::ACCEPT};
use serde_json::{Value, json};

use crate::{Error, http};

const POOL_LABEL: &str = "orc.dev/pool";
const CLAIM_LABEL: &str = "orc.dev/claim";
/// A thousand pods with many containers fit into this.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A slow list of events must not hold up the reports.
const EVENTS_WITHIN: Duration = Duration::from_secs(3);
/// A list of Secrets then lacks their contents.
const ONLY_METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
/// The API server answers these with 400 or 403, like a missing right or a full quota, which may pass.
const POLICY_WORDS: [&str; 5] = [
    "violates PodSecurity",
    "denied the request",
    "ValidatingAdmissionPolicy",
    "usage per Container",
    "usage per Pod",
];
/// A quota or a `LimitRange` asks for more than the defaults of a container.
const RESOURCES_WORDS: [&str; 4] = ["failed quota", "minimum cpu", "minimum memory", "No limit is specified"];

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Pod,
    Secret,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    #[error("the object exists already")]
    Exists,
    /// The same request would always get this answer.
    #[error("this job cannot have a pod: {0}")]
    Refused(String),
    #[error("the namespace has no quota left: {0}")]
    Quota(String),
    #[error(
        "the pool's template needs `resources` for `worker` and `step`, or the job more `memory` or `cpus`: {0}"
    )]
    Resources(String),
    /// An outage, or a fault that the operator can correct.
    #[error("the pool cannot use Kubernetes: {0}")]
    Unusable(String),
}

pub(super) struct Api {
    http: reqwest::Client,
    namespace: Url,
    token: Credential,
    pool: String,
    pub(super) health: Health,
}

impl Api {
    pub(super) fn new(url: Option<&str>, account: &Path, namespace: &str, pool: &str) -> Result<Api, Error> {
        for (flag, name) in [("--namespace", namespace), ("--name", pool)] {
            let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            if !(1..=63).contains(&name.len())
                || !name.bytes().all(is_plain)
                || name.trim_matches('-') != name
            {
                return Err(Error::Usage(format!(
                    "{flag} {name}: write up to 63 small letters, digits and inner `-`"
                )));
            }
        }
        let url = url.map(str::to_owned).or_else(own_server).ok_or_else(|| {
            Error::Usage("the bridge does not run in a pod: give --api-url and --service-account".to_owned())
        })?;
        let namespace = Url::parse(&format!("{}/api/v1/namespaces/{namespace}/", url.trim_end_matches('/')))
            .map_err(|error| Error::Usage(format!("--api-url: {error}")))?;
        let token = Credential::from_file(&account.join("token"), "--service-account")?;
        let mut builder = http::builder();
        if namespace.scheme() == "https" {
            let path = account.join("ca.crt");
            let unusable =
                |why: String| Error::Usage(format!("--service-account: {}: {why}", path.display()));
            let pem = std::fs::read(&path).map_err(|error| unusable(error.to_string()))?;
            let authorities =
                Certificate::from_pem_bundle(&pem).map_err(|error| unusable(http::describe(error)))?;
            builder = http::builder_trusting_only(authorities);
        }
        Ok(Api {
            http: http::build(builder.no_proxy())?,
            namespace,
            token,
            pool: pool.to_owned(),
            health: Health::default(),
        })
    }

    /// The pool's objects. Those of Secrets have only their `metadata`.
    pub(super) async fn list(&self, kind: Kind) -> Result<Vec<Value>, Failure> {
        let mut url = self.url(kind, "");
        url.query_pairs_mut().append_pair("labelSelector", &format!("{POOL_LABEL}={}", self.pool));
        let accepted = if matches!(kind, Kind::Secret) { ONLY_METADATA } else { "application/json" };
        match self
            .call(self.http.get(url).header(ACCEPT, accepted))
            .await?
            .map(|mut list| list["items"].take())
        {
            Some(Value::Array(items)) => Ok(items),
            // A list of metadata has null in place of no items.
            Some(Value::Null) if matches!(kind, Kind::Secret) => Ok(Vec::new()),
            _ => Err(self.unusable("its answer is no list")),
        }
    }

    /// The events in which a kubelet has announced an eviction. They only explain an end, so a failure is no outage.
    pub(super) async fn evictions(&self) -> Vec<Value> {
        let mut url = self.namespace.join("events").expect("a word is a relative URL");
        url.query_pairs_mut().append_pair("fieldSelector", "reason=Evicted");
        match self.send(self.http.get(url).timeout(EVENTS_WITHIN)).await {
            Ok((status, body)) if status.is_success() => {
                body["items"].as_array().cloned().unwrap_or_default()
            }
            answer => {
                tracing::debug!(?answer, "the events cannot be read");
                Vec::new()
            }
        }
    }

    /// Names the object after its claim, and returns it as stored.
    pub(super) async fn create(&self, kind: Kind, claim: &str, mut object: Value) -> Result<Value, Failure> {
        (object["apiVersion"], object["kind"]) = ("v1".into(), kind.name().into());
        let metadata = &mut object["metadata"];
        metadata["name"] = claim.into();
        (metadata["labels"][POOL_LABEL], metadata["labels"][CLAIM_LABEL]) =
            (self.pool.as_str().into(), claim.into());
        let mut url = self.url(kind, "");
        // A misspelled field of the template must not be ignored.
        url.query_pairs_mut().append_pair("fieldValidation", "Strict");
        self.call(self.http.post(url).json(&object))
            .await?
            .ok_or_else(|| self.unusable("the namespace is missing"))
    }

    /// The claim of the object has ended, so nothing in a pod needs time to finish.
    pub(super) async fn delete(&self, kind: Kind, name: &str) -> Result<(), Failure> {
        let request = self.http.request(Method::DELETE, self.url(kind, name));
        self.call(request.json(&json!({ "gracePeriodSeconds": 1 }))).await.map(drop)
    }

    fn url(&self, kind: Kind, name: &str) -> Url {
        let (mut url, plural) =
            (self.namespace.clone(), if matches!(kind, Kind::Pod) { "pods" } else { "secrets" });
        let segments = [plural, name].into_iter().filter(|segment| !segment.is_empty());
        url.path_segments_mut()
            .into_iter()
            .for_each(|mut path| _ = path.pop_if_empty().extend(segments.clone()));
        url
    }

    /// Returns `None` for 404.
    async fn call(&self, request: reqwest::RequestBuilder) -> Result<Option<Value>, Failure> {
        let (status, body) = self.send(request).await.map_err(|why| self.unusable(why))?;
        let result = match status {
            _ if status.is_success() && body.is_object() => Ok(Some(body)),
            StatusCode::NOT_FOUND if body["kind"] == "Status" => Ok(None),
            _ => Err(classify(status, &body)),
        };
        match &result {
            Err(Failure::Unusable(why)) => return Err(self.unusable(why)),
            _ if self.health.succeeded() => tracing::info!("Kubernetes can be used again"),
            _ => {}
        }
        result
    }

    async fn send(&self, request: reqwest::RequestBuilder) -> Result<(StatusCode, Value), String> {
        // The kubelet replaces the token before it expires.
        let token = self.token.reread().map_err(|error| error.to_string())?;
        let answer = async {
            let response = request.bearer_auth(token.expose()).send().await?;
            Ok((response.status(), http::body(response, ANSWER_BYTES_MAX).await?))
        };
        let (status, body) = answer.await.map_err(http::describe)?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }

    fn unusable(&self, why: impl std::fmt::Display) -> Failure {
        let failure = Failure::Unusable(why.to_string());
        if self.health.failed(&failure) {
            tracing::warn!(%failure, "the bridge keeps trying");
        }
        failure
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Pod => "Pod",
            Kind::Secret => "Secret",
        }
    }
}

fn own_server() -> Option<String> {
    let [host, port] =
        ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(|name| std::env::var(name).ok());
    let host = host.map(|host| if host.contains(':') { format!("[{host}]") } else { host });
    Some(format!("https://{}:{}", host?, port?))
}

/// Only an answer that is known to be final refuses a job. After any other, the job waits.
fn classify(status: StatusCode, body: &Value) -> Failure {
    let Some(message) = body["message"].as_str().filter(|_| body["kind"] == "Status").map(str::to_owned)
    else {
        return Failure::Unusable(format!("its address answers with {status}, but not like an API server"));
    };
    match status.as_u16() {
        409 if body["reason"] == "AlreadyExists" => Failure::Exists,
        403 if message.contains("exceeded quota") => Failure::Quota(message),
        403 if RESOURCES_WORDS.iter().any(|words| message.contains(words)) => Failure::Resources(message),
        413 | 422 => Failure::Refused(message),
        400 | 403 if POLICY_WORDS.iter().any(|words| message.contains(words)) => Failure::Refused(message),
        _ => Failure::Unusable(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_final_answer_refuses_a_job() {
        for (status, message, expected) in [
            (403, "pods \"a\" is forbidden: violates PodSecurity \"restricted:latest\"", "this job cannot"),
            (400, "admission webhook \"w\" denied the request: no", "this job cannot"),
            (422, "Pod \"a\" is invalid", "this job cannot"),
            (403, "pods \"a\" is forbidden: exceeded quota: q", "the namespace has no quota"),
            (403, "failed quota: q: must specify limits.memory for: script-1", "the pool's template"),
            (403, "minimum cpu usage per Container is 100m, but request is 10m", "the pool's template"),
            (403, "maximum cpu usage per Container is 2, but limit is 8", "this job cannot"),
            (403, "pods is forbidden: User \"u\" cannot create resource \"pods\"", "the pool cannot"),
            (403, "error looking up service account jobs/default", "the pool cannot"),
            (400, "strict decoding error: unknown field \"spec.nodeSelecter\"", "the pool cannot"),
            (409, "the quota has been modified", "the pool cannot"),
            (500, "failed calling webhook \"w\"", "the pool cannot"),
            (429, "too many requests", "the pool cannot"),
        ] {
            let body = json!({ "kind": "Status", "message": message });
            let failure = classify(StatusCode::from_u16(status).unwrap(), &body).to_string();
            assert!(failure.starts_with(expected), "{message}: {failure}");
        }
        let of_proxy = classify(StatusCode::UNPROCESSABLE_ENTITY, &json!({ "message": "no" }));
        assert!(matches!(of_proxy, Failure::Unusable(_)));
    }
}
