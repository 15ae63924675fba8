//! Tells a new `--requirepass` from one that the cluster has replaced.
//!
//! The state has only the present passwords of `default`. So each node keeps the earlier ones that it
//! has seen, and its own last setting, in a file of its data directory. That works at every feature
//! level, and no backup or restore touches it. Without the file, the setting counts as an old one,
//! unless the log shows that the cluster has never had it.
//!
//! ```text
//! raftkv passwords 1
//! setting #HASH #HASH
//! seen #HASH #HASH #HASH
//! ```

use crate::kv::{PasswordHash, Rule, hex};
use log::warn;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

const TITLE: &str = "raftkv passwords 1";
/// Beyond this number, the oldest are forgotten.
const SEEN_PASSWORDS_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct PasswordHistory {
    path: PathBuf,
    /// The last setting that this node has acted on.
    setting: Vec<PasswordHash>,
    /// Oldest first.
    seen: Vec<PasswordHash>,
}

impl PasswordHistory {
    /// `has_data`: if not, the file is left from a start that joined no cluster, and does not count.
    pub(crate) fn open(
        path: PathBuf,
        has_data: bool,
        setting: &[PasswordHash],
        logged: Option<BTreeSet<PasswordHash>>,
    ) -> Self {
        let text = fs::read_to_string(&path).ok();
        if let Some([setting, seen]) = text.as_deref().filter(|_| has_data).and_then(parse) {
            return PasswordHistory { path, setting, seen };
        }
        let mut history =
            PasswordHistory { path, setting: setting.to_vec(), seen: setting.to_vec() };
        if let Some(logged) = logged.filter(|_| has_data) {
            history.setting.retain(|hash| logged.contains(hash));
            history.seen = logged.into_iter().collect();
        } else if has_data {
            // The releases without this file took only one password, so a second line is new.
            history.setting.truncate(1);
        }
        if text.is_some() || !setting.is_empty() {
            history.save();
        }
        history
    }

    pub(super) fn note_seen(&mut self, present: &[PasswordHash]) {
        let new = without(present, &self.seen);
        if !new.is_empty() {
            self.seen.extend(new);
            self.seen.drain(..self.seen.len().saturating_sub(SEEN_PASSWORDS_MAX));
            self.save();
        }
    }

    pub(super) fn note_setting(&mut self, setting: &[PasswordHash]) {
        if self.setting != setting {
            self.setting = setting.to_vec();
            self.save();
        }
    }

    /// The passwords that `default` shall have in place of the `present` ones. `is_alone`: the cluster
    /// has no other member, so a setting that goes back to an earlier password is not one that was left
    /// behind.
    pub(super) fn wanted(
        &self,
        setting: &[PasswordHash],
        present: &[PasswordHash],
        is_alone: bool,
    ) -> Vec<PasswordHash> {
        let (added, invalid) = (without(setting, &self.setting), without(setting, present));
        let valid = without(setting, &invalid);
        // Whoever adds a line beside a valid one knows the present password, and wants an overlap.
        let begins_overlap = valid.iter().any(|hash| self.setting.contains(hash));
        let new = without(&added, if is_alone || begins_overlap { present } else { &self.seen });
        if !new.is_empty() {
            return [valid, new].concat();
        }
        if added.is_empty() && !valid.is_empty() {
            // A line that has left the file ends its overlap.
            return without(present, &without(&self.setting, setting));
        }
        present.to_vec()
    }

    fn save(&self) {
        if let Err(error) = self.write() {
            let path = self.path.display();
            warn!(
                "cannot write {path}: {error}; the next start may misjudge a changed --requirepass"
            );
        }
    }

    fn write(&self) -> io::Result<()> {
        let words = |all: &[PasswordHash]| -> String {
            all.iter().flat_map(|hash| [" #".to_owned(), hex(hash)]).collect()
        };
        let text = format!("{TITLE}\nsetting{}\nseen{}\n", words(&self.setting), words(&self.seen));
        let unfinished = self.path.with_extension("tmp");
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_data()?;
        fs::rename(unfinished, &self.path)?;
        File::open(self.path.with_file_name("."))?.sync_all()
    }
}

fn parse(text: &str) -> Option<[Vec<PasswordHash>; 2]> {
    let [TITLE, setting, seen] = text.lines().collect::<Vec<_>>()[..] else { return None };
    let hash = |word: &str| match Rule::parse(word.as_bytes())? {
        Rule::AddPassword(hash) => Some(hash),
        _ => None,
    };
    let hashes = |line: &str| line.split_whitespace().map(hash).collect::<Option<_>>();
    Some([hashes(setting.strip_prefix("setting")?)?, hashes(seen.strip_prefix("seen")?)?])
}

fn without(all: &[PasswordHash], others: &[PasswordHash]) -> Vec<PasswordHash> {
    all.iter().filter(|hash| !others.contains(hash)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter stands for a password.
    fn hashes(letters: &str) -> Vec<PasswordHash> {
        letters.bytes().map(|letter| [letter; 32]).collect()
    }

    #[test]
    fn only_a_new_password_or_a_removed_line_changes_the_cluster() {
        for [before, seen, present, setting, wanted, wanted_alone] in [
            ["a", "ab", "b", "a", "b", "b"],
            ["a", "ab", "b", "c", "c", "c"],
            ["b", "ab", "b", "a", "b", "a"],
            ["a", "abc", "c", "b", "c", "b"],
            ["a", "a", "a", "ab", "ab", "ab"],
            ["a", "ab", "b", "ab", "b", "b"],
            ["a", "ab", "ab", "b", "ab", "ab"],
            ["ab", "ab", "ab", "b", "b", "b"],
            ["ab", "ab", "b", "a", "b", "b"],
            ["", "a", "a", "b", "b", "b"],
        ] {
            let history = PasswordHistory {
                path: PathBuf::new(),
                setting: hashes(before),
                seen: hashes(seen),
            };
            let found =
                [false, true].map(|it| history.wanted(&hashes(setting), &hashes(present), it));
            assert_eq!(
                found,
                [wanted, wanted_alone].map(hashes),
                "{before} to {setting}: {present}"
            );
        }
    }

    #[test]
    fn version_1_of_the_file_is_read_and_a_cut_one_is_not() {
        let (a, b) = ("61".repeat(32), "62".repeat(32));
        let text = format!("raftkv passwords 1\nsetting #{a}\nseen #{a} #{b}\n");
        assert_eq!(parse(&text), Some([hashes("a"), hashes("ab")]));
        assert_eq!(parse(&text[..text.len() - 9]), None);
    }
}
