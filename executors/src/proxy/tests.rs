//! Tests of a proxy on a real socket, in front of a server on the loopback interface.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const KEY: &str = "the-real-key";
const BODY: &str = r#"{"model":"claude-sonnet-4-5"}"#;
/// The beginning of an answer, which costs 300 millionths of a dollar. Its end costs 150.
const START: &str = "HTTP/1.1 200 OK\r\n\r\n\
    data: {\"type\":\"message_start\",\"message\":{\"usage\":{\"input_tokens\":100}}}\n\n";
const END: &str = "data: {\"type\":\"message_delta\",\"usage\":{\"output_tokens\":10}}\n\n";

/// A budget that the first charge uses up, and the models whose cost is a guess.
#[derive(Default)]
struct Spent(AtomicU64, Mutex<Vec<String>>);

impl Meter for Spent {
    fn admit(&self) -> BoxFuture<'_, Result<(), TaskError>> {
        let has_money = self.0.load(Ordering::SeqCst) == 0;
        Box::pin(std::future::ready(has_money.then_some(()).ok_or_else(|| TaskError::new("A", "used up"))))
    }

    fn charge(&self, model: &str, micros: u64, is_guess: bool) {
        self.0.fetch_add(micros, Ordering::SeqCst);
        self.1.lock().unwrap().extend(is_guess.then(|| model.to_owned()));
    }
}

struct Bench {
    proxy: Proxy,
    folder: tempfile::TempDir,
    server: TcpListener,
    address: String,
    spent: Arc<Spent>,
    network: Network,
    models: Models,
}

impl Bench {
    async fn start(is_listed: bool, has_consent: bool) -> Self {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap().to_string();
        let base = ("ANTHROPIC_BASE_URL".to_owned(), format!("http://{address}/base/"));
        let mut network = Network::default().with_env(vec![base]);
        if has_consent {
            network = network.with_private_host(&address).unwrap();
        }
        let hosts = Vec::from_iter(is_listed.then(|| address.clone()));
        Self::on_worker(network, server, hosts, KEY)
    }

    fn on_worker(network: Network, server: TcpListener, hosts: Vec<String>, key: &str) -> Self {
        let (spent, address) = (Arc::new(Spent::default()), server.local_addr().unwrap().to_string());
        let mut env = vec![("ANTHROPIC_API_KEY".into(), key.into())];
        let models = Models::take(&network, &mut env, spent.clone()).unwrap();
        let exits = Exits { hosts, models: Some(models.clone()), cluster: false };
        let folder = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(folder.path().join("exit")).unwrap();
        let proxy = Proxy::start(&crate::tests::context().0, &network, exits, listener).unwrap();
        Self { proxy, folder, server, address, spent, network, models }
    }

    async fn send(&self, line: &str, body: &str) -> UnixStream {
        let mut stream = UnixStream::connect(self.folder.path().join("exit")).await.unwrap();
        let headers = format!("host: other\r\nx-api-key: other\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).await.unwrap();
        stream
    }

    /// Returns the server's side of the connection, and the request.
    async fn answer(&self, answer: &str) -> (TcpStream, String) {
        let (mut stream, _) = self.server.accept().await.unwrap();
        let request = read_until(&mut stream, BODY).await;
        stream.write_all(answer.as_bytes()).await.unwrap();
        (stream, request)
    }

    async fn close(self) -> u64 {
        self.proxy.close().await;
        self.spent.0.load(Ordering::SeqCst)
    }
}

async fn read_until(stream: &mut (impl AsyncReadExt + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        let byte = tokio::time::timeout(Duration::from_secs(30), stream.read_u8()).await;
        let Ok(Ok(byte)) = byte else { panic!("{end:?} is not in {text:?}") };
        text.push(byte.into());
    }
    text
}

#[tokio::test]
async fn a_private_host_needs_the_list_and_the_operator() {
    for (is_listed, hint) in [(false, "sandbox.hosts"), (true, "--allow-private-host")] {
        let bench = Bench::start(is_listed, !is_listed).await;
        for line in [format!("CONNECT {}", bench.address), format!("GET http://{}/", bench.address)] {
            assert!(read_until(&mut bench.send(&line, "").await, hint).await.starts_with("HTTP/1.1 403"));
        }
        let logged = bench.proxy.ctx.logged();
        assert!(logged.len() == 1 && logged[0].text.contains(&bench.address), "{logged:?}");
    }
}

#[tokio::test]
async fn a_listed_host_is_reached_until_the_proxy_closes() {
    let bench = Bench::start(true, true).await;
    let mut plain = bench.send(&format!("POST http://{}/a?b", bench.address), BODY).await;
    let (_, request) = bench.answer("HTTP/1.1 200 OK\r\n\r\nhello").await;
    assert!(request.starts_with("POST /a?b ") && request.contains(&format!("host: {}", bench.address)));
    read_until(&mut plain, "hello").await;

    let mut tunnel = bench.send(&format!("CONNECT {}", bench.address), "").await;
    assert!(read_until(&mut tunnel, "\r\n\r\n").await.starts_with("HTTP/1.1 200"));
    tunnel.write_all(BODY.as_bytes()).await.unwrap();
    let _open = bench.answer("hello").await;
    read_until(&mut tunnel, "hello").await;
    bench.close().await;
    assert!(tunnel.read_u8().await.is_err());
}

#[tokio::test]
async fn an_answer_is_charged_before_the_next_request_is_admitted() {
    let bench = Bench::start(false, false).await;
    let mut first = bench.send("POST /anthropic/v1/messages?beta=true&other=1", BODY).await;
    let (open, request) = bench.answer(&[START, END].concat()).await;
    assert!(request.starts_with("POST /base/v1/messages?beta=true "));
    assert!(request.contains(KEY) && !request.contains("other"));
    read_until(&mut first, END).await;
    let mut second = bench.send("POST /anthropic/v1/messages", BODY).await;
    assert!(read_until(&mut second, "used up").await.starts_with("HTTP/1.1 402"));
    drop(open);
    assert_eq!(bench.close().await, 450);
}

#[tokio::test]
async fn the_cost_of_an_unknown_model_is_marked_as_a_guess() {
    for (model, guesses) in [("mine", &["mine"][..]), ("anthropic/claude-sonnet-4-5", &[])] {
        let (bench, body) = (Bench::start(false, false).await, json!({ "model": model }).to_string());
        let mut agent = bench.send("POST /anthropic/v1/messages", &body).await;
        let (mut api, _) = bench.server.accept().await.unwrap();
        read_until(&mut api, &body).await;
        api.write_all([START, END].concat().as_bytes()).await.unwrap();
        read_until(&mut agent, END).await;
        assert_eq!(*bench.spent.1.lock().unwrap(), guesses);
        let advice =
            bench.proxy.ctx.logged().iter().filter(|line| line.text.contains("--model-prices")).count();
        assert_eq!(advice, guesses.len());
    }
}

#[tokio::test]
async fn an_abandoned_answer_is_charged_and_is_a_guess_without_its_end() {
    for (rest, expected, guesses) in [(END, 450, &[][..]), ("", 300, &["claude-sonnet-4-5"])] {
        let bench = Bench::start(false, false).await;
        let mut agent = bench.send("POST /anthropic/v1/messages", BODY).await;
        let (mut open, _) = bench.answer(START).await;
        read_until(&mut agent, "}}}").await;
        drop(agent);
        open.write_all(rest.as_bytes()).await.unwrap();
        let spent = Arc::clone(&bench.spent);
        assert_eq!(bench.close().await, expected);
        assert_eq!(*spent.1.lock().unwrap(), guesses);
    }
}

#[tokio::test]
async fn an_error_costs_nothing_and_reveals_no_key() {
    let bench = Bench::start(false, false).await;
    let mut agent = bench.send("POST /anthropic/v1/messages", BODY).await;
    bench.answer(&format!("HTTP/1.1 401 No\r\n\r\n{KEY} is wrong")).await;
    assert!(read_until(&mut agent, "*** is wrong").await.starts_with("HTTP/1.1 401"));
    assert_eq!(bench.close().await, 0);
}

#[tokio::test]
async fn a_rate_limit_holds_back_the_other_agents_with_the_same_key() {
    let first = Bench::start(false, false).await;
    let mut agent = first.send("POST /anthropic/v1/messages", BODY).await;
    first.answer("HTTP/1.1 429 No\r\nretry-after: 600\r\n\r\nslow down").await;
    read_until(&mut agent, "slow down").await;
    let setback = first.models.take_setback();
    assert!(matches!(setback, Some(Setback::Busy { pause: Some(pause), .. }) if pause.as_secs() == 600));

    let second = Bench::on_worker(first.network, first.server, Vec::new(), KEY);
    let mut agent = second.send("POST /anthropic/v1/messages", BODY).await;
    let answer = read_until(&mut agent, "to wait").await;
    assert!(answer.starts_with("HTTP/1.1 429") && answer.contains("retry-after: "), "{answer}");
    assert!(matches!(second.models.take_setback(), Some(Setback::Busy { pause: Some(_), .. })));

    let third = Bench::on_worker(second.network, second.server, Vec::new(), "another-key");
    let mut agent = third.send("POST /anthropic/v1/messages", BODY).await;
    third.answer(&[START, END].concat()).await;
    read_until(&mut agent, END).await;
    assert_eq!(third.models.take_setback(), None);
}

#[tokio::test]
async fn an_overload_inside_a_stream_is_a_setback() {
    let overload = "data: {\"type\":\"error\",\"error\":{\"type\":\"overloaded_error\"}}\n\n";
    let bench = Bench::start(false, false).await;
    let mut agent = bench.send("POST /anthropic/v1/messages", BODY).await;
    let _api = bench.answer(&[START, overload].concat()).await;
    read_until(&mut agent, overload).await;
    assert!(matches!(bench.models.take_setback(), Some(Setback::Busy { pause: None, .. })));
}

#[tokio::test]
async fn a_refusal_is_remembered_until_the_work_goes_on() {
    let bench = Bench::start(false, false).await;
    let searching = r#"{"model":"claude-sonnet-4-5","tools":[{"type":"web_search_1"}]}"#;
    read_until(&mut bench.send("POST /anthropic/v1/messages", searching).await, "sandbox.hosts").await;
    assert!(matches!(bench.models.take_setback(), Some(Setback::Refused(why)) if why.contains("web search")));

    read_until(&mut bench.send("POST /anthropic/v1/messages", searching).await, "sandbox.hosts").await;
    let mut agent = bench.send("POST /anthropic/messages", BODY).await;
    let (_, request) = bench.answer(&[START, END].concat()).await;
    assert!(request.starts_with("POST /base/v1/messages "), "{request}");
    read_until(&mut agent, END).await;
    assert_eq!(bench.models.take_setback(), None);
}

#[test]
fn a_step_neither_gets_the_keys_nor_chooses_where_they_go() {
    let names = ["ANTHROPIC_API_KEY", "OPENAI_ADMIN_KEY", "GEMINI_API_KEY", "https_proxy"];
    let network = Network::default().with_env(names.map(|name| (name.to_owned(), KEY.to_owned())).into());
    let take = |own: &str| {
        let mut env = Vec::from_iter(names.map(|name| (OsString::from(name), OsString::from(KEY))));
        env.push((own.into(), "1".into()));
        Models::take(&network, &mut env, Arc::new(Spent::default())).map(|_| format!("{env:?}"))
    };
    let env = take("OWN_TOKEN").unwrap();
    assert!(!env.contains(KEY) && env.contains("OWN_TOKEN") && env.contains("3128/gemini"), "{env}");
    for own in ["ANTHROPIC_BASE_URL", "ANTHROPIC_CUSTOM_HEADERS", "CLAUDE_CODE_USE_BEDROCK"] {
        assert_eq!(take(own).unwrap_err().code, "MODEL_API_UNUSABLE");
    }
}
