//! Moves the messages of one component between the cluster and a broker, as the ledger decides. The relay
//! reconnects to the broker after an outage, and is connected to the cluster only while the broker works.

use std::{future::pending, time::Duration};

use futures::FutureExt;
use orc_client::{Client, Worker, wire::session::NodeMessage, worker::Session};
use orc_internal::outside::{BRIDGE_LABEL, Backoff, Health, times};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    broker::{Broker, BrokerError, Changes, Names},
    ledger::Ledger,
    url::BrokerUrl,
};
use crate::{Error, presence};

const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The relay must leave a frozen broker before the cluster counts a delivery as timed out.
const EXCHANGE_TIMEOUT_MAX: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const NO_CONSUMER: &str = "no consumer takes messages: they wait in the cluster";

pub(super) struct Relay<B: Broker> {
    client: Client,
    component: String,
    url: BrokerUrl,
    health: Health,
    window: usize,
    ledger: Ledger,
    session: Option<Session>,
    broker: Option<B>,
}

/// Why a relay stopped using its connection to the broker.
enum Interruption {
    Broker(BrokerError),
    Drained,
    Cluster(Error),
}

impl<B: Broker> Relay<B> {
    pub(super) fn new(client: Client, component: &str, url: BrokerUrl, window: u8) -> Self {
        let (component, window) = (component.to_owned(), window.into());
        let (health, ledger) = (Health::default(), Ledger::new(window));
        Self { client, component, url, health, window, ledger, session: None, broker: None }
    }

    pub(super) async fn run(mut self, mut stopping: watch::Receiver<bool>) -> Result<(), Error> {
        let report = presence::report(&self.client, &self.worker(), &self.health);
        let result = tokio::select! {
            result = self.carry() => result,
            never = report => match never {},
            _ = stopping.changed() => Ok(()),
        };
        self.disconnect().await;
        if let Some(broker) = self.broker {
            timeout(CLOSE_TIMEOUT, broker.close()).await.ok();
        }
        result
    }

    async fn carry(&mut self) -> Result<(), Error> {
        self.register().await?;
        let (mut backoff, mut has_worked, mut reported) = (Backoff::up_to(PAUSE_MAX), false, String::new());
        loop {
            let error = match self.relay().await {
                Interruption::Broker(error) => error,
                Interruption::Drained => return Ok(()),
                Interruption::Cluster(error) => return Err(error),
            };
            self.disconnect().await;
            self.ledger.lose_broker();
            if let Some(broker) = self.broker.take() {
                (has_worked, reported) = (true, String::new());
                backoff.reset();
                if self.wait_out_alarm(broker).await {
                    continue;
                }
            }
            let why = format!("{} cannot carry the messages of {}: {error}", B::NAME, self.component);
            match error {
                // A broker that has lost its data may refuse the bridge until its users are restored.
                BrokerError::Denied(_) if !has_worked => return Err(Error::Denied(why)),
                BrokerError::Unusable(_) if !has_worked => return Err(Error::Remote(why)),
                BrokerError::Locked => {
                    // The other bridge settles the messages that this one remembers.
                    (self.ledger, has_worked) = (Ledger::new(self.window), true);
                    self.health.succeeded()
                }
                BrokerError::Denied(_) | BrokerError::Unusable(_) | BrokerError::Outage(_) => {
                    self.health.failed(format!("{}: {error}", B::NAME))
                }
            };
            if reported != why {
                tracing::warn!(component = self.component, %error, "the bridge waits for {}", B::NAME);
                reported = why;
            }
            sleep(backoff.next_pause()).await;
        }
    }

    /// Returns whether there was an alarm. A blocked connection cannot be closed, so it would lock out a new one.
    async fn wait_out_alarm(&mut self, mut broker: B) -> bool {
        let Some(alarm) = broker.alarm() else { return false };
        tracing::warn!(component = self.component, error = alarm, "the bridge waits for {}", B::NAME);
        self.health.failed(alarm);
        while broker.alarm().is_some() {
            sleep(PAUSE_MAX).await;
        }
        timeout(CLOSE_TIMEOUT, broker.close()).await.ok();
        true
    }

    /// Registers the component, so that senders can queue messages before the broker or a consumer is up.
    async fn register(&self) -> Result<(), Error> {
        let registration = self.worker().registration();
        loop {
            match self.client.components().register(&self.component, &registration).await {
                Ok(_) => return Ok(()),
                Err(error) if !error.is_retryable() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(component = self.component, %error, "the cluster does not answer")
                }
            }
            sleep(PAUSE_MAX).await;
        }
    }

    fn worker(&self) -> Worker {
        let system = B::NAME.to_lowercase();
        Worker::new(self.client.clone())
            .id(&self.component)
            .slots(0)
            .kind(&system)
            .label(BRIDGE_LABEL, &system)
    }

    /// Opens the broker and relays messages until something interrupts it.
    async fn relay(&mut self) -> Interruption {
        match self.open().await {
            Ok(broker) => self.broker = Some(broker),
            Err(error) => return Interruption::Broker(error),
        }
        tracing::info!(component = self.component, "the bridge is connected to {}", B::NAME);
        loop {
            if let Err(interruption) = self.step().await {
                return interruption;
            }
        }
    }

    async fn open(&mut self) -> Result<B, BrokerError> {
        let address = self.address().map_err(|error| BrokerError::Outage(error.to_string()))?;
        let mut broker = within(times().answer, B::open(&address, &Names::of(&self.component))).await?;
        // A broker counts as working only after an exchange, which needs more permissions than opening.
        self.ledger.observe(within(times().answer, broker.exchange(Changes::default())).await?);
        Ok(broker)
    }

    fn address(&self) -> Result<B::Address, Error> {
        let url = self.url.reread()?;
        url.server(B::SCHEMES)?;
        B::address(url.expose())
    }

    async fn step(&mut self) -> Result<(), Interruption> {
        self.answer().await;
        let broker = self.broker.as_mut().expect("the broker is open");
        let mut changes = self.ledger.take_changes();
        if changes.is_empty() {
            tokio::select! {
                () = broker.wait() => {}
                received = receive(&mut self.session, &mut self.ledger) => received?,
            }
            receive_waiting(&mut self.session, &mut self.ledger)?;
            changes = self.ledger.take_changes();
        }
        let observed = within(times().answer.min(EXCHANGE_TIMEOUT_MAX), broker.exchange(changes)).await;
        self.ledger.observe(observed.map_err(Interruption::Broker)?);
        match self.session.is_some() || self.ledger.should_connect() {
            true => self.health.succeeded(),
            false => self.health.failed(NO_CONSUMER),
        };
        receive_waiting(&mut self.session, &mut self.ledger)
    }

    /// Sends the ledger's answers to the cluster, and connects or disconnects.
    async fn answer(&mut self) {
        let Some(session) = &self.session else {
            if self.ledger.should_connect() {
                tracing::info!(component = self.component, "the component connects");
                self.session = Some(self.worker().into_session());
            }
            return;
        };
        for answer in self.ledger.take_answers() {
            session.send(answer).await;
        }
        if self.ledger.should_disconnect() {
            tracing::warn!(component = self.component, "{NO_CONSUMER}");
            self.disconnect().await;
        }
    }

    async fn disconnect(&mut self) {
        if let Some(session) = self.session.take() {
            session.close().await;
            self.ledger.end_session();
        }
    }
}

/// Passes the next message of the cluster to the ledger. Cancel safe.
async fn receive(session: &mut Option<Session>, ledger: &mut Ledger) -> Result<(), Interruption> {
    let Some(session) = session else { return pending().await };
    let message = session.next().await.map_err(|error| Interruption::Cluster(error.into()))?;
    match message.ok_or(Interruption::Drained)? {
        NodeMessage::Welcome(_) => ledger.end_session(),
        NodeMessage::Durable(order) => ledger.deliver(order),
        NodeMessage::Settled(settled) => ledger.settle(&settled),
        NodeMessage::Message(order) => {
            let deadline = session.instant(order.reply_before);
            ledger.request(order, deadline);
        }
        _ => {}
    }
    Ok(())
}

fn receive_waiting(session: &mut Option<Session>, ledger: &mut Ledger) -> Result<(), Interruption> {
    while receive(session, ledger).now_or_never().transpose()?.is_some() {}
    Ok(())
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, BrokerError>>,
) -> Result<T, BrokerError> {
    let silent = |_| Err(BrokerError::Outage(format!("the server did not answer within {limit:?}")));
    timeout(limit, call).await.unwrap_or_else(silent)
}
