//! Sends the host's deliveries. Unless a repository is calm, some are lost, late or doubled. None is retried.

use std::{rc::Rc, time::Duration};

use fastrand::Rng;
use hyper::Method;
use serde_json::json;
use tokio::{task::spawn_local, time::sleep};

use super::{World, repository::Event};
use crate::http::ApiRequest;

const TICK: Duration = Duration::from_millis(50);

pub async fn deliver(world: Rc<World>, mut rng: Rng) {
    for batch in 0..u64::MAX {
        sleep(TICK).await;
        for repository in &mut world.host.lock().repositories {
            for (index, event) in std::mem::take(&mut repository.outbox).into_iter().enumerate() {
                let hook = repository.hook.clone().expect("only a repository with a hook has deliveries");
                let is_reliable = repository.is_calm || repository.states.len() <= 2;
                let (prompt, late) = (index as u64 * 20, rng.u64(..45_000));
                // A delivery that a person repeats has a new id.
                let copies = match rng.u32(..100) {
                    _ if is_reliable => vec![(prompt, "")],
                    0..12 => vec![],
                    12..22 => vec![(late, "")],
                    22..32 => vec![(late / 20, "")],
                    32..37 => vec![(prompt, ""), (late, "")],
                    37..42 => vec![(prompt, ""), (late, "-again")],
                    _ => vec![(prompt, "")],
                };
                for (millis, suffix) in copies {
                    let (world, hook, event, rng) = (world.clone(), hook.clone(), event.clone(), rng.fork());
                    spawn_local(async move {
                        sleep(Duration::from_millis(millis)).await;
                        send(&world, hook, &event, format!("{batch}-{index}{suffix}"), rng).await;
                    });
                }
            }
        }
    }
}

async fn send(world: &World, (url, secret): (String, String), event: &Event, id: String, mut rng: Rng) {
    let (_, path) = url.split_once("/api/v1").expect("a hook belongs to the API");
    tracing::info!(
        history = event.history,
        event.reference,
        event.before,
        event.after,
        id,
        "the host delivers"
    );
    let request = ApiRequest::new(Method::POST, path).token(None).json(json!(event));
    world.harness.ask(request.header("x-gitlab-token", secret).header("x-delivery", id), &mut rng).await;
}
