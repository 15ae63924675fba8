//! Names every setting of a Redis that would stop a node, for `cltraft import --dry-run`. A start ends
//! at the first one. Each setting is checked by itself, because the files and directories that it names
//! may be on another machine.

use super::flags::Raw;
use super::typed::{self, Directive};
use super::{file, node_flags};
use raftkv_kv::{EvictionPolicy, Limits};
use raftkv_protocol::redis::known_settings;
use std::path::Path;

pub struct SettingsCheck {
    raw: Box<Raw>,
    /// In the words of a node's log.
    pub refusals: Vec<String>,
}

impl Default for SettingsCheck {
    fn default() -> Self {
        let mut raw = typed::of_environment(&node_flags(), &|_| None).expect("valid defaults");
        raw.redis.has_its_defaults = true;
        SettingsCheck { raw, refusals: Vec::new() }
    }
}

impl SettingsCheck {
    /// Fails only if the file cannot be read.
    pub fn add_file(&mut self, path: &Path) -> Result<(), String> {
        let (source, flags) = (path.display(), node_flags());
        for (number, line) in file::lines(&file::read(path)?) {
            let directive = file::parse_line(line);
            if let Err(why) = directive.and_then(|it| typed::apply(&mut self.raw, &flags, &it, ""))
            {
                self.refusals.push(format!("{source}, line {number}: {why}"));
            }
        }
        Ok(())
    }

    /// A setting as `CONFIG GET` shows it. That also lists those that nobody has given, so one that is
    /// empty or unknown here does not count.
    pub fn add_shown(&mut self, name: &str, value: &str) {
        if !value.is_empty() && known_settings::find(name.as_bytes()).is_some() {
            let directive = Directive { name: name.to_owned(), values: vec![value.to_owned()] };
            self.refusals.extend(typed::apply(&mut self.raw, &node_flags(), &directive, "").err());
        }
    }

    /// Whether the last value of this setting is `value`.
    pub fn has(&self, name: &str, value: &str) -> bool {
        self.raw.redis.is(name, value)
    }

    /// Those of a node with ample memory.
    pub fn limits(&self) -> Limits {
        Limits { key_bytes_max: self.raw.key_bytes_max, value_bytes_max: self.raw.value_bytes_max }
    }

    /// The `maxmemory` at which the node would refuse writes, because it may not evict.
    pub fn maxmemory_without_eviction(&self) -> Option<usize> {
        self.raw.store_bytes_max.filter(|_| self.raw.eviction_policy == EvictionPolicy::NoEviction)
    }
}
