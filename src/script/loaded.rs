//! The scripts of `SCRIPT LOAD`, which stay until `SCRIPT FLUSH`. All members have the same.
//!
//! A flush is named by its time, and each script belongs to the flush before it. A node keeps the newest
//! flush that it has heard of, with all its scripts. So the order of the news does not matter, and a
//! node that has missed a flush cannot bring old scripts back.

use super::{Loading, Script, Scripts};
use raftkv_protocol::binary::message::{Finding, LoadedScript};
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a loaded script takes besides its text, roughly.
const SCRIPT_BYTES: usize = 256;

/// Loaded scripts may take so much even if no memory is free, because they may be those that drain the
/// store.
const LOADED_BYTES_MIN: usize = 4 * 1024 * 1024;

/// Only texts. They are compiled when they are used, and that form may be forgotten again.
#[derive(Default)]
pub(super) struct Loaded {
    /// In milliseconds of Unix time; 0: there was no flush.
    flushed_at_ms: u64,
    pub by_hash: BTreeMap<String, Rc<Script>>,
    in_order: Vec<Rc<Script>>,
    pub bytes: usize,
}

impl Scripts {
    /// Whether a client may load this script while the node has so much memory free.
    pub fn may_keep(&self, script: &Script, free_bytes: usize) -> bool {
        let bytes = self.loaded.bytes + SCRIPT_BYTES + script.text.len();
        bytes <= free_bytes.max(LOADED_BYTES_MIN) || self.loaded.by_hash.contains_key(&script.hash)
    }

    /// Keeps a script until the next flush.
    pub fn keep(&mut self, script: &Rc<Script>) {
        let Loaded { by_hash, in_order, bytes, .. } = &mut self.loaded;
        by_hash.entry(script.hash.clone()).or_insert_with(|| {
            *bytes += SCRIPT_BYTES + script.text.len();
            in_order.push(Rc::clone(script));
            Rc::clone(script)
        });
    }

    /// Forgets all scripts, also those that came from a node whose clock is ahead.
    pub fn flush_everywhere(&mut self, now_ms: u64) {
        let flushed_at_ms = now_ms.max(self.loaded.flushed_at_ms.saturating_add(1));
        self.flush();
        self.loaded.flushed_at_ms = flushed_at_ms;
    }

    /// Takes in what another node knows.
    pub fn adopt(&mut self, LoadedScript { flushed_at_ms, text }: LoadedScript<'_>) {
        if flushed_at_ms > self.loaded.flushed_at_ms {
            self.flush_everywhere(flushed_at_ms);
        }
        if let Some(text) = text.filter(|_| flushed_at_ms == self.loaded.flushed_at_ms) {
            self.keep(&self.with_text(text.to_vec()));
        }
    }

    /// The scripts that another member asks for, as far as they fit into `bytes_max`.
    #[cold]
    pub fn texts_of(&self, hashes: &[Vec<u8>], bytes_max: usize) -> Finding {
        let (mut texts, mut bytes) = (Vec::new(), 0);
        for (place, hash) in hashes.iter().enumerate() {
            if let Some(script) = self.find(&String::from_utf8_lossy(hash))
                && bytes + script.text.len() <= bytes_max
                && !hashes[..place].contains(hash)
            {
                bytes += script.text.len();
                texts.push(script.text().to_vec());
            }
        }
        Finding::Scripts { flushed_at_ms: self.loaded.flushed_at_ms, texts }
    }

    /// Takes in the result of [`Scripts::texts_of`], unless its sender has missed a flush.
    #[cold]
    pub fn adopt_texts(&mut self, flushed_at_ms: u64, texts: &[Vec<u8>], loading: &Loading<'_>) {
        self.adopt(LoadedScript { flushed_at_ms, text: None });
        if flushed_at_ms == self.loaded.flushed_at_ms {
            for text in texts {
                // A script that does not compile here stays unknown, and its client sends the text.
                self.load(&self.with_text(text.clone()), loading).ok();
            }
        }
    }

    /// What to tell a node next that knows this flush, and so many of its scripts.
    pub fn news_after(&self, (flush, count): (u64, usize)) -> Option<LoadedScript<'_>> {
        let Loaded { flushed_at_ms, ref in_order, .. } = self.loaded;
        let text = match flush == flushed_at_ms {
            true => Some(in_order.get(count)?.text()),
            false => None,
        };
        Some(LoadedScript { flushed_at_ms, text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_free_memory_only_a_few_scripts_are_loaded_and_known_ones_again() {
        let [one, other] =
            [1, 2].map(|byte| Rc::new(Script::new(vec![byte; LOADED_BYTES_MIN / 2])));
        let mut scripts = Scripts::default();
        assert!(scripts.may_keep(&one, 0));
        scripts.keep(&one);
        assert!(scripts.may_keep(&one, 0) && !scripts.may_keep(&other, 0));
        assert!(scripts.may_keep(&other, 2 * LOADED_BYTES_MIN));
    }

    #[test]
    fn only_the_scripts_of_the_newest_flush_stay_whatever_the_order_of_the_news() {
        let news = [(0, "a"), (7, "b"), (5, "c"), (7, "d"), (7, "b")];
        for first in 0..news.len() {
            let mut scripts = Scripts::default();
            for (flushed_at_ms, text) in news.into_iter().cycle().skip(first).take(news.len()) {
                scripts.adopt(LoadedScript { flushed_at_ms, text: Some(text.as_bytes()) });
            }
            let is_known = |text: &str| scripts.find(&Script::new(text.into()).hash).is_some();
            assert_eq!(["a", "b", "c", "d"].map(is_known), [false, true, false, true]);
            assert_eq!(scripts.news_after((7, 2)), None);
            scripts.flush_everywhere(3);
            assert_eq!(
                scripts.news_after((7, 2)),
                Some(LoadedScript { flushed_at_ms: 8, text: None })
            );
        }
    }
}
