//! Unreliable components that execute attempts over plain HTTP. They report some results late, twice, with a
//! wrong token, or never. Sometimes they deregister while attempts are running. Everything they receive and
//! report is recorded.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use fastrand::Rng;
use futures::future::try_join;
use orc_check::{
    history::{Call, Outcome},
    receipts::Delivery,
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    harness::Harness,
    http::{HttpClient, outcome},
};

/// The action that these components offer.
pub const ACTION: &str = "judged";
/// The timeout of an attempt.
pub const ATTEMPT_MS: u64 = 2_000;

const SLOTS: u32 = 16;
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a component keeps trying to report a result. If the component gives up, the attempt times out.
const TIMEOUT: Duration = Duration::from_secs(15);

pub struct Component {
    harness: Arc<Harness>,
    name: String,
    http: HttpClient,
    rng: Rng,
    /// The number of received attempts.
    received: u64,
}

/// The result of a poll.
enum Polled {
    Assignments(Vec<(String, u64)>),
    NotRegistered,
    Failed,
}

impl Component {
    /// Creates a component without registering it.
    pub fn new(harness: Arc<Harness>, name: String, rng: Rng) -> Result<Self> {
        Ok(Component { harness, name, http: HttpClient::new()?, rng, received: 0 })
    }

    /// Executes attempts until the harness is closed, and then finishes the running attempts.
    pub async fn work(mut self) -> Result<()> {
        let (mut registered, mut place) = (false, 0);
        let mut attempts: JoinSet<Result<()>> = JoinSet::new();
        while !self.harness.is_closed() {
            self.harness.polling_allowed().await;
            if !registered {
                registered = self.register(place).await;
            }
            let polled = if registered { self.poll(place).await } else { Polled::Failed };
            match polled {
                Polled::Assignments(assignments) => {
                    for (task, token) in assignments {
                        attempts.spawn(self.take(task, token)?.work());
                    }
                }
                Polled::NotRegistered => registered = false,
                Polled::Failed => {
                    place = self.rng.usize(..self.harness.urls.len());
                    sleep(RETRY_DELAY).await;
                }
            }
            while let Some(ended) = attempts.try_join_next() {
                ended.context("an attempt")??;
            }
            if self.rng.u32(..100) == 0 && !self.harness.is_over() {
                self.deregister_component(place).await;
                registered = false;
            }
        }
        while let Some(ended) = attempts.join_next().await {
            ended.context("an attempt")??;
        }
        Ok(())
    }

    async fn register(&self, place: usize) -> bool {
        let request = self.http.request(Method::PUT, &self.harness.urls[place], &self.path());
        let body = json!({"type": "worker", "name": self.name, "capabilities": [ACTION], "slots": SLOTS});
        request.json(&body).send().await.is_ok_and(|response| response.status().is_success())
    }

    /// Deregisters the component, so that the cluster treats its attempts as lost. The component still
    /// reports the results of those attempts.
    async fn deregister_component(&self, place: usize) {
        let request = self.http.request(Method::DELETE, &self.harness.urls[place], &self.path());
        // Ignore the response, because the next poll shows whether the component was deregistered.
        let _ = request.send().await;
    }

    async fn poll(&self, place: usize) -> Polled {
        let path = format!("{}/poll", self.path());
        let request = self.http.request(Method::POST, &self.harness.urls[place], &path);
        let Ok(response) = request.json(&json!({"wait": 1000})).send().await else { return Polled::Failed };
        match response.status() {
            StatusCode::NOT_FOUND => Polled::NotRegistered,
            status if status.is_success() => match response.json::<Value>().await {
                Ok(body) => Polled::Assignments(assignments(&body)),
                Err(_) => Polled::Failed,
            },
            _ => Polled::Failed,
        }
    }

    fn take(&mut self, task: String, token: u64) -> Result<Attempt> {
        self.harness.record_receipt(&self.name, Delivery::Attempt { task: task.clone(), token })?;
        self.received += 1;
        let name = format!("{}-{}", self.name, self.received);
        let (harness, http, rng) = (self.harness.clone(), self.http.clone(), self.rng.fork());
        Ok(Attempt { harness, http, rng, name, task, token })
    }

    fn path(&self) -> String {
        format!("/components/{}", self.name)
    }
}

fn assignments(body: &Value) -> Vec<(String, u64)> {
    let assignments = body["tasks"].as_array().into_iter().flatten();
    { assignments }
        .filter_map(|assignment| {
            Some((assignment["taskId"].as_str()?.to_owned(), assignment["token"].as_u64()?))
        })
        .collect()
}

/// How a component handles an attempt.
enum Behaviour {
    Done,
    Fails,
    ReportsTwice,
    TooLate,
    WrongToken,
    NeverReports,
}

struct Attempt {
    harness: Arc<Harness>,
    http: HttpClient,
    rng: Rng,
    /// A unique name for the attempt. The component also reports this name as the attempt's result.
    name: String,
    task: String,
    token: u64,
}

impl Attempt {
    async fn work(mut self) -> Result<()> {
        let behaviour = self.behaviour();
        let takes = match behaviour {
            Behaviour::TooLate => self.rng.u64(ATTEMPT_MS + 200..ATTEMPT_MS + 1500),
            _ => self.rng.u64(1..150),
        };
        sleep(Duration::from_millis(takes)).await;
        let (own, token) = (self.name.clone(), self.token);
        match behaviour {
            Behaviour::Done | Behaviour::TooLate => self.send_result(&own, "complete", token).await,
            Behaviour::Fails => self.send_result(&own, "fail", token).await,
            Behaviour::NeverReports => Ok(()),
            Behaviour::WrongToken => {
                let wrong = [0, token.saturating_sub(1), 1 << 40][self.rng.usize(..3)];
                self.send_result(&format!("{own}-wrong"), "complete", wrong).await?;
                self.send_result(&own, "complete", token).await
            }
            Behaviour::ReportsTwice => {
                let mut other = self.another();
                let again = format!("{own}-again");
                if self.rng.bool() {
                    let both = try_join(
                        self.send_result(&own, "complete", token),
                        other.send_result(&again, "complete", token),
                    );
                    return both.await.map(drop);
                }
                self.send_result(&own, "complete", token).await?;
                other.send_result(&again, "complete", token).await
            }
        }
    }

    fn behaviour(&mut self) -> Behaviour {
        if self.harness.is_over() {
            return Behaviour::Done;
        }
        match self.rng.u32(..100) {
            0..5 => Behaviour::Fails,
            5..17 => Behaviour::ReportsTwice,
            17..24 => Behaviour::TooLate,
            24..31 => Behaviour::WrongToken,
            31..34 => Behaviour::NeverReports,
            _ => Behaviour::Done,
        }
    }

    fn another(&mut self) -> Attempt {
        let (harness, http, rng) = (self.harness.clone(), self.http.clone(), self.rng.fork());
        let name = format!("{}-again", self.name);
        Attempt { harness, http, rng, name, task: self.task.clone(), token: self.token }
    }

    /// Reports a result, and retries until a node answers. Each call is recorded in the history.
    async fn send_result(&mut self, mark: &str, how: &str, token: u64) -> Result<()> {
        let body = match how {
            "fail" => json!({"token": token, "error": {"code": "NO_LUCK", "message": mark}}),
            _ => json!({"token": token, "output": mark}),
        };
        let path = format!("/tasks/{}/{how}", self.task);
        let deadline = Instant::now() + TIMEOUT;
        for call in 1..u64::MAX {
            let place = self.rng.usize(..self.harness.urls.len());
            let request = self.http.request(Method::POST, &self.harness.urls[place], &path);
            let request = request.header("idempotency-key", mark).json(&body);
            let report = Call::Report { task: self.task.clone(), token, mark: mark.to_owned() };
            let asked = outcome(request, false, |answer, _: &Value| answer);
            let answered = self.harness.recorded(mark, call, &Harness::node(place), report, asked).await?;
            let is_final = matches!(answered, Outcome::Ok(_) | Outcome::Rejected { conflict: true });
            if is_final || Instant::now() > deadline {
                break;
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_parsed_from_a_poll() {
        let body = json!({"tasks": [{"taskId": "task_1", "token": 7, "action": "judged"}], "durable": []});
        assert_eq!(assignments(&body), [("task_1".to_owned(), 7)]);
        assert_eq!(assignments(&json!({"tasks": []})), []);
    }
}
