//! Tests of the events `error`, `errorRecovered` and `errorRecoveryFailed` in the JavaScript orchestrator
//! API.

use anyhow::{Result, ensure};
use orc_client::{TaskCtx, TaskError};
use serde_json::{Value, json};

use super::fixture::{Fixture, broken, wait_for_event};

#[tokio::test(flavor = "multi_thread")]
async fn errors_are_reported_as_documented() -> Result<()> {
    let fixture = Fixture::start("errors").await?;
    let worker = broken(fixture.worker("troubled"))
        .task_fn("flaky", |ctx: TaskCtx, _: Value| async move {
            if ctx.attempt() == 1 { Err(TaskError::new("RESET", "it broke once")) } else { Ok("done") }
        })
        .on_message("silence", |_: Value| std::future::pending::<Result<(), TaskError>>());
    let _worker = worker.start().connected().await?;
    run_tests!(&fixture;
        on_error_recovered_reports_the_original_error,
        on_error_recovery_failed_reports_the_first_and_the_last_error,
        on_error_names_the_component_that_timed_out,
        on_error_names_the_workflow_that_failed,
    );
    Ok(())
}

async fn on_error_recovered_reports_the_original_error(fixture: &Fixture) -> Result<()> {
    let id =
        fixture.schedule_task(json!({ "name": "Flaky", "type": "flaky", "retry": { "delay": 10 } })).await?;
    let recovered =
        wait_for_event(fixture.orc.events().types(["error.recovered"]), |data| data["taskId"] == *id).await?;
    ensure!(recovered["message"] == "it broke once" && recovered["attempts"] == 2, "{recovered}");
    Ok(())
}

async fn on_error_recovery_failed_reports_the_first_and_the_last_error(fixture: &Fixture) -> Result<()> {
    let task = json!({ "name": "Hopeless", "type": "broken", "retry": { "limit": 2, "delay": 10 } });
    let id = fixture.schedule_task(task).await?;
    let failed =
        wait_for_event(fixture.orc.events().types(["error.recoveryFailed"]), |data| data["taskId"] == *id)
            .await?;
    ensure!(failed["originalError"]["message"] == "it broke", "{failed}");
    ensure!(failed["recoveryError"]["code"] == "BROKEN" && failed["attempts"] == 2, "{failed}");
    Ok(())
}

async fn on_error_names_the_component_that_timed_out(fixture: &Fixture) -> Result<()> {
    let (status, _) =
        fixture.post("/components/troubled/messages?timeout=50", json!({ "type": "silence" })).await?;
    ensure!(status == 504, "{status}");
    let timed_out = |data: &Value| data["code"] == "COMPONENT_TIMEOUT";
    let error = wait_for_event(fixture.orc.events().types(["error"]), timed_out).await?;
    ensure!(error["componentId"] == "troubled" && error["message"].is_string(), "{error}");
    Ok(())
}

async fn on_error_names_the_workflow_that_failed(fixture: &Fixture) -> Result<()> {
    let step = json!({ "name": "Break", "action": "broken", "retry": { "limit": 1 } });
    let id = fixture.create_workflow(json!({ "name": "Doomed", "steps": [step] })).await?;
    let of_it = |data: &Value| data["code"] == "WORKFLOW_FAILED" && data["workflowId"] == *id;
    let error = wait_for_event(fixture.orc.events().types(["error"]), of_it).await?;
    ensure!(error["message"].as_str().is_some_and(|text| text.contains("it broke")), "{error}");
    Ok(())
}
