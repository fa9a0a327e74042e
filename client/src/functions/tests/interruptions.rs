//! Law 15: interruptions change no result. Each generated program is disturbed at each of its writes. It must return
//! the undisturbed result, spend the same, and repeat no recorded step. `SEED=7` replays one program.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{DAY, HOUR, fail};
use crate::functions::check::order;
use crate::functions::engine::{Exit, Host, execute};
use crate::functions::keys::digest;
use crate::functions::testing::memory::Memory;
use crate::functions::testing::{TestHost, TestRun};
use crate::wire::journal::{EntryState, JournalPage, SyncJournal};
use crate::wire::{Raw, Spending, Timestamp, codes, raw};
use crate::{Flow, Function, TaskCtx, TaskError};

const SEEDS: u64 = 24;

#[derive(Debug)]
enum Node {
    Step {
        fails: bool,
        has_effects: bool,
    },
    Sleep(u32),
    /// Takes the signal with this number, which is sent before the start.
    Signal(u32),
    Timeout,
    Call {
        fails: bool,
    },
    Spend,
    Sequence(Vec<Node>),
    Catch(Box<Node>),
    Map {
        branches: Vec<Node>,
        limit: usize,
    },
    /// The loser takes a signal, and never ends. The signal is taken again after the race.
    Race {
        winner: Box<Node>,
        loser: Box<Node>,
        signal: u32,
        is_winner_first: bool,
    },
    /// Two timers. The shorter one must win even if both have ended during an outage.
    CloseRace,
}

struct Generator {
    state: u64,
    signal_count: u32,
}

impl Generator {
    fn below(&mut self, bound: u32) -> u32 {
        self.state =
            self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as u32 % bound
    }

    fn signal(&mut self) -> u32 {
        self.signal_count += 1;
        self.signal_count
    }

    fn nodes(&mut self, depth: u32, is_loser: bool) -> Vec<Node> {
        (0..2 + self.below(2)).map(|_| self.node(depth, is_loser)).collect()
    }

    /// How far a loser gets depends on timing, so it spends nothing.
    fn node(&mut self, depth: u32, is_loser: bool) -> Node {
        match if depth == 0 { self.below(9) } else { 4 + self.below(13) } {
            0 | 1 => Node::Step { fails: self.below(4) == 0, has_effects: false },
            2 => Node::Step { fails: false, has_effects: true },
            3 => Node::Sleep(1 + self.below(5)),
            4 => Node::Signal(self.signal()),
            5 => Node::Timeout,
            6 => Node::Call { fails: self.below(4) == 0 },
            7 if !is_loser => Node::Spend,
            7 | 8 => Node::CloseRace,
            9 | 10 => Node::Sequence(self.nodes(depth - 1, is_loser)),
            11 | 12 => Node::Catch(Box::new(Node::Sequence(self.nodes(depth - 1, is_loser)))),
            13 | 14 => {
                Node::Map { branches: self.nodes(depth - 1, is_loser), limit: 1 + self.below(3) as usize }
            }
            _ => Node::Race {
                winner: Box::new(self.node(depth - 1, is_loser)),
                loser: Box::new(self.node(depth - 1, true)),
                signal: self.signal(),
                is_winner_first: self.below(2) == 0,
            },
        }
    }
}

/// What the steps of one run can observe.
#[derive(Default)]
struct World {
    memory: Mutex<Arc<Mutex<Memory>>>,
    effects: Mutex<HashSet<String>>,
    repeated: Mutex<Vec<String>>,
}

impl World {
    fn work(&self, path: &str, fails: bool, has_effects: bool) -> Result<String, TaskError> {
        let own = digest(&raw(path).unwrap(), None);
        let memory = self.memory.lock().clone();
        let is_recorded = memory.lock().entries.iter().any(|entry| {
            entry.digest == own
                && (entry.state == EntryState::Completed
                    || (entry.state == EntryState::Failed && !entry.earlier))
        });
        if is_recorded || (has_effects && !self.effects.lock().insert(path.to_owned())) {
            self.repeated.lock().push(path.to_owned());
        }
        if fails { fail(path) } else { Ok(path.to_owned()) }
    }
}

/// `path` is the node's place in the program.
fn run<'a>(
    flow: &'a mut Flow,
    node: &'a Node,
    path: String,
    world: &'a World,
) -> BoxFuture<'a, Result<String, TaskError>> {
    Box::pin(async move {
        let below = |position: usize| format!("{path}.{position}");
        match *node {
            Node::Step { fails, has_effects } => {
                let step = flow.step("step", &path, async |path| world.work(path, fails, has_effects));
                match if has_effects { step.effects().await } else { step.await } {
                    Err(error) if error.code == codes::OUTCOME_UNKNOWN => Ok(path),
                    result => result,
                }
            }
            Node::Sleep(minutes) => flow.sleep("nap", HOUR / 60 * minutes).await.map(|()| path),
            Node::Signal(number) => flow.signal(&format!("s{number}")).await,
            Node::Timeout => Ok(format!("{:?}", flow.signal_within::<()>("never", HOUR).await?)),
            Node::Call { fails } => flow.call("child", json!({ "path": path, "fails": fails })).await,
            Node::Spend => flow.spend(0.25).await.map(|()| path),
            Node::Sequence(ref nodes) => {
                let mut results = Vec::new();
                for (position, node) in nodes.iter().enumerate() {
                    results.push(run(flow, node, below(position), world).await?);
                }
                Ok(results.join(" "))
            }
            Node::Catch(ref node) => run(flow, node, below(0), world).await.or_else(|error| Ok(error.code)),
            Node::Map { ref branches, limit } => {
                let map = flow.map("map", 0..branches.len(), async |flow, position: usize| {
                    run(flow, &branches[position], below(position), world).await
                });
                Ok(map.limit(limit).await?.join("|"))
            }
            Node::Race { ref winner, ref loser, signal, is_winner_first } => {
                let signal = format!("s{signal}");
                let side = async |flow: &mut Flow, wins: bool| {
                    if wins {
                        return run(flow, winner, below(0), world).await;
                    }
                    flow.signal::<String>(&signal).await?;
                    run(flow, loser, below(1), world).await.ok();
                    flow.signal("never").await
                };
                let first = flow.race("race").branch(async |flow| side(flow, is_winner_first).await);
                let won = first.branch(async |flow| side(flow, !is_winner_first).await).await?;
                Ok(won + &flow.signal::<String>(&signal).await?)
            }
            Node::CloseRace => {
                let nap = async |flow: &mut Flow, minutes: u32| {
                    flow.sleep("nap", HOUR / 60 * minutes).await.map(|()| minutes.to_string())
                };
                flow.race("close")
                    .branch(async |flow| nap(flow, 2).await)
                    .branch(async |flow| nap(flow, 1).await)
                    .await
            }
        }
    })
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The worker dies between the work and its record.
    KillBefore,
    KillAfter,
    /// The write is repeated, because its answer was lost.
    LoseAnswer,
    RetryBefore,
    RetryAfter,
}

struct Faulty {
    inner: TestHost,
    fault: Option<(Fault, u32)>,
    write_count: Arc<AtomicU32>,
}

impl Host for Faulty {
    fn sync(&self, request: SyncJournal) -> BoxFuture<'_, Result<JournalPage, TaskError>> {
        let write = (!request.entries.is_empty()).then(|| self.write_count.fetch_add(1, Ordering::Relaxed));
        let fault = self.fault.filter(|(_, at)| write == Some(*at)).map(|(fault, _)| fault);
        Box::pin(async move {
            if matches!(fault, Some(Fault::KillAfter | Fault::LoseAnswer | Fault::RetryAfter)) {
                self.inner.sync(request.clone()).await?;
            }
            match fault {
                None | Some(Fault::LoseAnswer) => self.inner.sync(request).await,
                Some(_) => fail(codes::STALE_ATTEMPT),
            }
        })
    }

    fn report_spending(&self, usd: f64) -> BoxFuture<'_, Result<Spending, TaskError>> {
        self.inner.report_spending(usd)
    }

    fn pause(&self, length: Duration) -> BoxFuture<'_, ()> {
        self.inner.pause(length)
    }

    fn slot_needed(&self) -> BoxFuture<'_, ()> {
        self.inner.slot_needed()
    }
}

struct Trial {
    function: Function<(), String>,
    run: TestRun<String>,
    world: Arc<World>,
}

impl Trial {
    fn new(seed: u64) -> Self {
        let mut generator = Generator { state: seed, signal_count: 0 };
        let (program, world) = (Arc::new(Node::Sequence(generator.nodes(2, false))), Arc::<World>::default());
        let seen = world.clone();
        let function = Function::new("generated", async move |flow: &mut Flow, (): ()| {
            run(flow, &program, "p".to_owned(), &seen).await
        });
        let function = function.call("child", json!({}));
        let mut run = function.test(&());
        run.stub("child", HOUR / 20, |call: Value| match call["fails"] == true {
            true => fail("CHILD"),
            false => Ok(call["path"].clone()),
        });
        (1..=generator.signal_count).for_each(|number| run.signal(&format!("s{number}"), number.to_string()));
        *world.memory.lock() = run.memory();
        Self { function, run, world }
    }

    /// Plays the cluster. Returns the result and the number of writes.
    async fn disturb(&self, fault: Option<(Fault, u32)>) -> (Result<String, TaskError>, u32) {
        let (memory, write_count) = (self.run.memory(), Arc::new(AtomicU32::new(0)));
        loop {
            let inner = TestHost::untraced(memory.clone());
            let host = Box::new(Faulty { inner, fault, write_count: write_count.clone() });
            let ((ctx, _stop), length) =
                (TaskCtx::detached(order("f", Raw::default())), memory.lock().length());
            let exit = execute(&self.function.untyped.body, host, ctx, Raw::default(), length).await;
            let mut memory = memory.lock();
            match (exit, fault) {
                (Exit::Returned(result), _) => {
                    let result = result.map(|text| serde_json::from_str(text.get()).unwrap());
                    return (result, write_count.load(Ordering::Relaxed));
                }
                (Exit::Parked { .. }, _) => match memory.next_timer() {
                    Some((end, _)) => memory.advance_to(end),
                    None => return (fail("STALLED"), 0),
                },
                (Exit::Aborted(_), Some((Fault::RetryBefore | Fault::RetryAfter, _))) => memory.retry(),
                (Exit::Aborted(_), Some(_)) => {
                    let after_outage = Timestamp(memory.now.0 + DAY.as_millis() as u64);
                    memory.advance_to(after_outage);
                }
                (exit, _) => return (fail(&format!("{exit:?}")), 0),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn interruptions_change_no_result() {
    let only = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    for seed in only.map_or(0..SEEDS, |seed| seed..seed + 1) {
        let undisturbed = Trial::new(seed);
        let (expected, write_count) = undisturbed.disturb(None).await;
        assert!(write_count > 0, "SEED={seed}: {expected:?}");
        assert_eq!(Trial::new(seed).run.result().await, expected, "SEED={seed} in the test kit");
        let faults =
            [Fault::KillBefore, Fault::KillAfter, Fault::LoseAnswer, Fault::RetryBefore, Fault::RetryAfter];
        for fault in faults.into_iter().flat_map(|fault| (0..write_count).map(move |at| (fault, at))) {
            let trial = Trial::new(seed);
            assert_eq!(trial.disturb(Some(fault)).await.0, expected, "SEED={seed} {fault:?}");
            assert_eq!(*trial.world.repeated.lock(), [""; 0], "SEED={seed} {fault:?}: repeated steps");
            assert_eq!(trial.run.spent_usd(), undisturbed.run.spent_usd(), "SEED={seed} {fault:?}");
        }
    }
}
