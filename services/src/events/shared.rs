//! Lets streams share the text of a large change of a key. Rendering it takes milliseconds for each watcher.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use orc_domain::{Event, Recorded};
use parking_lot::Mutex;

const BYTES_MIN: usize = 64 << 10;

/// Finds a text by the number of its event, for as long as the buffer of a stream holds it.
#[derive(Default)]
pub struct SharedTexts(Mutex<BTreeMap<u64, Weak<String>>>);

impl SharedTexts {
    pub fn of(&self, events: &[&Arc<Recorded>], render: impl FnOnce() -> String) -> Arc<String> {
        match events {
            [one] if matches!(one.event, Event::StateChanged(_)) && one.weight() >= BYTES_MIN => {
                self.shared(one.seq, render)
            }
            _ => Arc::new(render()),
        }
    }

    fn shared(&self, seq: u64, render: impl FnOnce() -> String) -> Arc<String> {
        if let Some(text) = self.0.lock().get(&seq).and_then(Weak::upgrade) {
            return text;
        }
        let (text, mut texts) = (Arc::new(render()), self.0.lock());
        texts.retain(|_, text| text.strong_count() > 0);
        texts.insert(seq, Arc::downgrade(&text));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_rendered_once_and_is_freed_with_its_last_reader() {
        let texts = SharedTexts::default();
        let first = texts.shared(1, || "one".into());
        assert!(Arc::ptr_eq(&first, &texts.shared(1, String::new)));
        assert_eq!(*texts.shared(2, || "two".into()), "two");
        drop(first);
        assert_eq!(*texts.shared(1, || "again".into()), "again");
        assert_eq!(texts.0.lock().len(), 1);
    }
}
