//! Tests calls and workers at `https://` addresses. A TLS proxy stands in front of the fake nodes.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use crate::support::http::{FakeHttp, ScriptedAnswer};
use crate::support::session::FakeNode;
use futures::StreamExt;
use orc_client::wire::ExportQuery;
use orc_client::{Client, ClientBuilder, Worker, tls};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Returns a key and a self-signed certificate for `name`, as PEM text.
fn certificate(name: &str) -> String {
    let arguments = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=test \
         -addext basicConstraints=CA:FALSE -addext subjectAltName={name}"
    );
    let output = Command::new("openssl").args(arguments.split(' ')).output().expect("openssl is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("PEM is text")
}

/// Starts a TLS proxy for the node at `url`. Returns a client builder that has the proxy's address.
async fn behind_proxy(url: &str, pem: &str) -> ClientBuilder {
    let chain = vec![CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
    let builder = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let config = builder
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("the key fits")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = format!("https://{}", listener.local_addr().expect("bound"));
    let node = url.replace("http://", "");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (handshake, node) = (acceptor.accept(stream), TcpStream::connect(node.clone()));
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut node.await?).await
            });
        }
    });
    Client::builder().nodes([address])
}

async fn node() -> FakeHttp {
    FakeHttp::start([ScriptedAnswer::Answer(200, "", "up".to_owned())]).await
}

#[tokio::test]
async fn calls_probes_and_workers_use_https() {
    let pem = certificate("IP:127.0.0.1");
    let client = behind_proxy(&node().await.url, &pem).await.ca(&pem).build().expect("an address");
    assert_eq!(client.metrics().await.expect("an answer"), "up");
    assert_eq!(client.probe("/readyz").await.expect("an answer").0, 200);

    let file = format!("{}/ca-{}.pem", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&file, &pem).expect("a file");
    let node = FakeNode::start().await;
    let client = behind_proxy(&node.url, &pem).await.ca(&file).build().expect("an address");
    let _worker = Worker::new(client).id("w").start();
    assert_eq!(node.welcome().await.hello.name, "w");
    std::fs::remove_file(file).expect("the file exists");
}

#[tokio::test]
async fn an_untrusted_server_receives_no_call() {
    let (good, other) = (certificate("IP:127.0.0.1"), certificate("DNS:other.test"));
    let node = node().await;
    let cases = [
        ("an unknown authority", &good, ""),
        ("another key", &good, other.as_str()),
        ("another name", &other, other.as_str()),
        ("a missing file", &good, "no-such-file.pem"),
    ];
    for (case, served, ca) in cases {
        let builder = behind_proxy(&node.url, served).await.ca(ca);
        for builder in [builder.clone(), builder.plain_http()] {
            let error = builder.build().expect("an address").metrics().await.expect_err(case);
            assert!(tls::is_untrusted(&error) && error.executed() == Some(false), "{case}: {error:?}");
        }
    }
    assert!(node.requests().is_empty());
}

#[tokio::test]
async fn an_unknown_authority_fails_calls_and_streams_without_retries() {
    let builder = behind_proxy(&node().await.url, &certificate("IP:127.0.0.1")).await;
    let client = builder.ca("").timeout(Duration::from_secs(3600)).build().expect("an address");
    let errors = async {
        [
            client.metrics().await.err(),
            client.state().export(&ExportQuery::default()).await.err(),
            client.state().watch_since("**", 0).next().await.and_then(Result::err),
        ]
    };
    for error in tokio::time::timeout(Duration::from_secs(30), errors).await.expect("no retries") {
        assert!(error.as_ref().is_some_and(|error| tls::is_untrusted(error)), "{error:?}");
    }
}
