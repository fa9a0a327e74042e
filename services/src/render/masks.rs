//! Hides the values of `::add-mask::` from the readers of a run. The rows keep them, because later steps need them.
//! Ids, names and statuses stay as they are, or a printed line could make an answer unreadable. See decision 096.

use orc_api::{
    AttemptView, ErrorBody, ItemView, PipelineView, Raw, RunReport, StepView, TaskView, WaitingFor,
};
use orc_domain::Json;
use orc_internal::redaction::MaskFinder;
use serde_json::value::RawValue;

/// The masked values of a top-level run, which also apply to its child runs.
#[derive(Default)]
pub struct RunMasks(Option<MaskFinder>);

impl RunMasks {
    /// Takes the values as JSON strings.
    pub fn new(masks: &[Json]) -> RunMasks {
        RunMasks((!masks.is_empty()).then(|| MaskFinder::of_run(masks)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn hide_in_report(&self, report: &mut RunReport) {
        let run = &mut report.run;
        self.hide_in_json([&mut run.inputs, &mut run.outputs, &mut run.trigger].into_iter().flatten());
        self.hide_in_reasons(&mut run.error, &mut run.waiting_for, &mut []);
        self.hide_in_steps(&mut run.steps);
        if let Some(pipeline) = &mut report.pipeline {
            self.hide_in_pipeline(pipeline);
        }
    }

    fn hide_in_pipeline(&self, pipeline: &mut PipelineView) {
        let Some(finder) = &self.0 else { return };
        for (name, value) in &mut pipeline.vars {
            let hidden = finder.hidden_in_variable(name, value.get());
            replace(value, hidden);
        }
        self.hide_in_steps(&mut pipeline.inner_steps);
        for details in pipeline.details.values_mut() {
            self.hide_in_texts(details.image.iter_mut().chain(details.services.values_mut()));
            self.hide_in_texts(details.fairness_key.as_mut());
            self.hide_in_texts(details.rate_limits.iter_mut().map(|limit| &mut limit.key));
        }
    }

    fn hide_in_steps(&self, steps: &mut [StepView]) {
        for step in steps {
            self.hide_in_json([&mut step.output, &mut step.request].into_iter().flatten());
            self.hide_in_reasons(&mut step.error, &mut step.waiting_for, &mut step.history);
        }
    }

    pub fn hide_in_items(&self, items: &mut [ItemView]) {
        for item in items {
            self.hide_in_json(item.output.as_mut().into_iter().chain([&mut item.value]));
            self.hide_in_texts(item.error.as_mut().map(|error| &mut error.message));
            self.hide_in_texts(item.key.as_mut());
        }
    }

    pub fn hide_in_task(&self, task: &mut TaskView) {
        self.hide_in_json([&mut task.payload, &mut task.output].into_iter().flatten());
        self.hide_in_reasons(&mut task.error, &mut task.waiting_for, &mut task.history);
    }

    /// The error of an expression or of a `stop` step can quote a value.
    fn hide_in_reasons(
        &self,
        error: &mut Option<ErrorBody>,
        wait: &mut Option<WaitingFor>,
        history: &mut [AttemptView],
    ) {
        let errors = history.iter_mut().filter_map(|attempt| attempt.error.as_mut()).chain(error.as_mut());
        self.hide_in_texts(errors.map(|error| &mut error.message));
        self.hide_in_texts(wait.as_mut().and_then(|wait| wait.detail.as_mut()));
    }

    pub fn hide_in_json<'a>(&self, values: impl IntoIterator<Item = &'a mut Raw>) {
        let Some(finder) = &self.0 else { return };
        for value in values {
            let hidden = finder.hidden_in_json(value.get());
            replace(value, hidden);
        }
    }

    pub fn hide_in_texts<'a>(&self, texts: impl IntoIterator<Item = &'a mut String>) {
        let Some(finder) = &self.0 else { return };
        for text in texts {
            if let Some(hidden) = finder.hidden(text.as_str()) {
                *text = hidden;
            }
        }
    }
}

fn replace(value: &mut Raw, hidden: Option<String>) {
    if let Some(hidden) = hidden {
        *value = RawValue::from_string(hidden).unwrap_or_else(|_| orc_api::raw_null());
    }
}

#[cfg(test)]
mod tests {
    use orc_api::StepDetails;

    use super::*;

    #[test]
    fn the_settings_of_a_step_show_no_masked_value() {
        let text = r#"{"image":"a:t0ken","services":{"db":"b:t0ken"},"fairnessKey":"t0ken",
            "rateLimits":[{"key":"t0ken","limit":1,"perMs":1}]}"#;
        let mut pipeline = PipelineView::default();
        pipeline.details.insert("a".to_owned(), serde_json::from_str::<StepDetails>(text).unwrap());
        RunMasks::new(&[Json::from(r#""t0ken""#)]).hide_in_pipeline(&mut pipeline);
        let shown = serde_json::to_string(&pipeline).unwrap();
        assert_eq!((shown.contains("t0ken"), shown.matches("***").count()), (false, 4), "{shown}");
    }
}
