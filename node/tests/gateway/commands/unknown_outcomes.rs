//! Tests what a command says if it cannot know whether its change was made.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::{
    RunningCommand, UNREACHABLE, assert_contains, dedicated_node, ended, file, json, orc, refused, text,
};
use crate::node::NodeClient;

const WARNING: &str = "the command may have taken effect";

/// Runs a command through a proxy that loses every answer, and returns its stderr.
async fn without_answer(node: &str, arguments: &[&str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let proxy = NodeClient::at(&listener.local_addr().expect("the port is bound").to_string());
    let mut connections = JoinSet::new();
    let serve = async {
        while let Ok((stream, _)) = listener.accept().await {
            connections.spawn(lose_answer(stream, node.to_owned()));
        }
    };
    let output = tokio::select! {
        output = ended(&proxy, arguments) => output,
        () = serve => panic!("the proxy has stopped"),
    };
    assert_eq!(output.status.code(), Some(7), "orc {arguments:?}: {}", text(&output.stderr));
    text(&output.stderr)
}

async fn lose_answer(mut caller: TcpStream, node: String) -> std::io::Result<()> {
    let mut first = vec![0; 8192];
    let length = caller.read(&mut first).await?;
    if first.starts_with(b"GET /api/v1/calls") {
        return caller.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await;
    }
    let (mut answer, mut request) = TcpStream::connect(node).await?.into_split();
    request.write_all(&first[..length]).await?;
    tokio::select! {
        copied = tokio::io::copy(&mut caller, &mut request) => copied.map(drop),
        begun = answer.read_u8() => begun.map(drop),
    }
}

#[tokio::test]
async fn a_command_whose_answer_is_lost_says_how_to_repeat_it() {
    let (process, folder) = (dedicated_node().await, tempfile::tempdir().unwrap());
    let (node, address) = (process.client(), process.address.as_str());
    let workflow = file(&folder, "once.yaml", "name: once\nsteps:\n- {id: a, action: echo}\n");
    let repeated = async |arguments: &[&str]| {
        let printed = without_answer(address, arguments).await;
        assert_contains(&printed, &[WARNING, "--idempotency-key "]);
        assert!(!printed.contains("orc dev"), "{printed}");
        let key = printed.rsplit(' ').next().unwrap();
        orc(&node, &[arguments, &["--idempotency-key", key]].concat()).await;
    };
    let run = ["run", workflow.as_str()];
    let (deletion, transfer, read, ..) = tokio::join!(
        without_answer(address, &["state", "delete", "gone", "--yes"]),
        without_answer(address, &["cluster", "transfer-leader"]),
        without_answer(address, &["runs", "cancel", "--all-matching", "--workflow", "other", "--dry-run"]),
        repeated(&run),
        repeated(&["event", "post", "custom.once"]),
    );
    assert_contains(&deletion, &[WARNING, "it is safe to repeat it"]);
    assert_contains(&transfer, &[WARNING, "check that first"]);
    assert!(!read.contains(WARNING), "{read}");
    assert_eq!(json(&node, &["runs", "list"]).await["items"].as_array().unwrap().len(), 1);
    let events = orc(&node, &["event", "list", "-o", "jsonl"]).await;
    assert_eq!(events.lines().filter(|line| line.contains("custom.once")).count(), 1, "{events}");

    let unsent = refused(&NodeClient::at(UNREACHABLE), 7, &run).await;
    assert!(!unsent.contains(WARNING), "{unsent}");
}

#[tokio::test]
async fn an_interrupted_write_names_its_key() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = NodeClient::at(&listener.local_addr().unwrap().to_string());
    let mut command = RunningCommand::new(&silent, &["event", "post", "custom.once"]);
    let _unanswered = listener.accept().await.unwrap();
    // SIGINT is ignored if a shell has started the tests in the background.
    command.signal("-TERM").await;
    command.wait_for_stderr("to repeat it safely, use --idempotency-key ").await;
    assert_eq!(command.end().await.0, None, "the signal ends the process, so that a shell ends its loop");
}
