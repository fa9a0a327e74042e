//! Charges one request to the attempt's budgets.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

use super::cost::RunningCost;
use super::endpoints::Call;
use super::usage::Usage;
use super::{Models, Server, Setback};

pub(super) struct Bill {
    server: Arc<Server>,
    models: Models,
    model: String,
    request_bytes: usize,
    /// `None` if nothing more is to be charged.
    cost: Option<RunningCost>,
    charged_micros: u64,
    _in_flight: OwnedSemaphorePermit,
}

impl Bill {
    pub(super) fn open(
        server: &Arc<Server>,
        models: &Models,
        call: &Call,
        request_bytes: usize,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        let mut usage = Usage::new(call.api, call.body.len());
        usage.tier = call.tier;
        Self {
            server: Arc::clone(server),
            models: models.clone(),
            model: call.model.clone(),
            request_bytes,
            cost: call.is_paid.then(|| RunningCost::new(usage)),
            charged_micros: 0,
            _in_flight: permit,
        }
    }

    /// The API has accepted the request, so an earlier setback is over.
    pub(super) fn accept(&self) {
        if self.cost.is_some() {
            self.models.note(Some(&self.model), self.request_bytes, None);
        }
    }

    /// The API has not accepted the request.
    pub(super) fn waive(&mut self) {
        self.cost = None;
    }

    /// Charges as soon as the usage is known, because an agent may send its next request before the stream ends.
    pub(super) fn read(&mut self, chunk: &[u8]) {
        let Some(cost) = &mut self.cost else { return };
        let was_busy = cost.usage().is_busy();
        cost.read(chunk, &self.models.prices, &self.model);
        // Only once, because the agent may repeat its request before this stream ends.
        if cost.usage().is_busy() && !was_busy {
            let reason = "its API has broken off an answer with an overload or a rate limit".to_owned();
            self.models.note(
                Some(&self.model),
                self.request_bytes,
                Some(Setback::Busy { reason, pause: None }),
            );
        }
        self.charge();
    }

    /// Charges the rest, with an estimate if the answer is incomplete.
    pub(super) fn settle(&mut self) {
        let Some(cost) = &mut self.cost else { return };
        cost.end(&self.models.prices, &self.model);
        if !cost.usage().is_final() {
            self.server
                .log(&format!("an answer of {} ended without its usage, so its cost is a guess", self.model));
        }
        self.models.count(cost.usage().tokens());
        self.charge();
        self.cost = None;
    }

    fn charge(&mut self) {
        let Some(cost) = self.cost.as_ref().filter(|cost| cost.micros() > self.charged_micros) else {
            return;
        };
        let (name, micros) = (cost.name_of(&self.model), cost.micros());
        let has_price = self.models.prices.of(&name).is_some();
        if !has_price {
            self.server.log(&format!(
                "the cost is a guess, because the worker has no price for {name}: add it with `orc worker --model-prices FILE`"
            ));
        }
        let is_guess = !has_price || !cost.usage().is_final();
        self.models.meter.charge(&name, micros - self.charged_micros, is_guess);
        self.charged_micros = micros;
    }
}
