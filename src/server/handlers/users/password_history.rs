//! Tells a `--requirepass` that the operator has changed from one that was left behind. At a single
//! node, it also tells the passwords that came from the settings from those of `ACL SETUSER`.
//!
//! Each node keeps its last setting in a file of its data directory. That works at every feature level,
//! and no backup or restore touches it. Without the file, the setting counts as unchanged, unless the
//! log shows that the cluster has never had it.
//!
//! ```text
//! raftkv passwords 1
//! setting #HASH #HASH
//! seen
//! ```
//!
//! The last line is `followed` if a single node in the place of a Redis had this setting at its last
//! start. Otherwise the setting may be long gone, and `ACL SETUSER` may have given its password again.
//! Version 0.9.0 ignores that line, and 0.5.0 lists earlier passwords there.

use log::warn;
use raftkv_host::private_files;
use raftkv_kv::{PasswordHash, Rule, hex};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const TITLE: &str = "raftkv passwords 1";
const FOLLOWED: &str = "followed";

#[derive(Debug)]
pub(crate) struct PasswordHistory {
    path: PathBuf,
    /// The last setting that this node has acted on.
    setting: Vec<PasswordHash>,
    /// Its passwords end when they leave the settings.
    is_followed: bool,
    /// The file was read, or this process has tried to write it.
    has_file: bool,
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
        if let Some((setting, is_followed)) = text.as_deref().filter(|_| has_data).and_then(parse) {
            return PasswordHistory { path, setting, is_followed, has_file: true };
        }
        let mut history = PasswordHistory {
            path,
            setting: setting.to_vec(),
            is_followed: false,
            has_file: false,
        };
        if let Some(logged) = logged.filter(|_| has_data) {
            history.setting.retain(|hash| logged.contains(hash));
        } else if has_data {
            // The releases without this file took only one password, so a second line is new.
            history.setting.truncate(1);
        }
        if text.is_some() || !setting.is_empty() {
            history.save();
        }
        history
    }

    /// Records even an empty setting, so that the first `--requirepass` counts as a change.
    pub(super) fn create_file(&mut self) {
        if !self.has_file {
            self.save();
        }
    }

    pub(super) fn note_setting(&mut self, setting: &[PasswordHash], is_followed: bool) {
        let is_followed = is_followed && !setting.is_empty();
        if self.has_changed(setting) || self.is_followed != is_followed {
            self.setting = setting.to_vec();
            self.is_followed = is_followed;
            self.save();
        }
    }

    pub(super) fn stop_following(&mut self) {
        if std::mem::take(&mut self.is_followed) {
            self.save();
        }
    }

    pub(super) fn ends_with_setting(&self, hash: &PasswordHash) -> bool {
        self.is_followed && self.setting.contains(hash)
    }

    pub(super) fn has_changed(&self, setting: &[PasswordHash]) -> bool {
        self.setting != setting
    }

    /// The passwords that `default` shall have in place of the `present` ones.
    pub(super) fn wanted(
        &self,
        setting: &[PasswordHash],
        present: &[PasswordHash],
    ) -> Vec<PasswordHash> {
        let (added, removed) = (without(setting, &self.setting), without(&self.setting, setting));
        if added.is_empty() && removed.is_empty() {
            return present.to_vec();
        }
        let valid = without(setting, &without(setting, present));
        let new = without(&added, present);
        if valid.is_empty() {
            setting.to_vec()
        } else if !new.is_empty() {
            [valid, new].concat()
        } else {
            // A line that has left the file ends its overlap. Other passwords stay, because another node
            // may be a step further in the rotation.
            without(present, &removed)
        }
    }

    fn save(&mut self) {
        self.has_file = true;
        let last = if self.is_followed { FOLLOWED } else { "seen" };
        let text = format!("{TITLE}\nsetting{}\n{last}\n", words_of(&self.setting));
        // A node that keeps nothing on disk has no directory.
        if let Err(error) = replace_file(&self.path, &text)
            && error.kind() != io::ErrorKind::NotFound
        {
            let path = self.path.display();
            warn!(
                "cannot write {path}: {error}; the next start may misjudge a changed --requirepass"
            );
        }
    }
}

pub(super) fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let unfinished = path.with_extension("tmp");
    let mut file = private_files::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_data()?;
    fs::rename(unfinished, path)?;
    File::open(path.with_file_name("."))?.sync_all()
}

pub(super) fn words_of(hashes: &[PasswordHash]) -> String {
    hashes.iter().flat_map(|hash| [" #".to_owned(), hex(hash)]).collect()
}

/// Reads a line that has the label, and then [`words_of`].
pub(super) fn parse_hashes(line: &str, label: &str) -> Option<Vec<PasswordHash>> {
    let hash = |word: &str| match Rule::parse(word.as_bytes())? {
        Rule::AddPassword(hash) => Some(hash),
        _ => None,
    };
    line.strip_prefix(label)?.split_whitespace().map(hash).collect()
}

/// Returns the setting, and whether it is followed.
fn parse(text: &str) -> Option<(Vec<PasswordHash>, bool)> {
    let [TITLE, setting, last] = text.lines().collect::<Vec<_>>()[..] else { return None };
    Some((parse_hashes(setting, "setting")?, last == FOLLOWED))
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
    fn only_a_changed_setting_changes_the_cluster() {
        for [before, present, setting, wanted] in [
            ["a", "b", "a", "b"],
            ["ab", "c", "ba", "c"],
            ["a", "b", "c", "c"],
            ["b", "b", "a", "a"],
            ["a", "a", "ab", "ab"],
            ["a", "b", "ab", "b"],
            ["a", "ab", "b", "b"],
            ["a", "bc", "b", "bc"],
            ["ab", "ab", "b", "b"],
            ["ab", "b", "a", "a"],
            ["", "a", "b", "b"],
        ] {
            let history = PasswordHistory {
                path: PathBuf::new(),
                setting: hashes(before),
                is_followed: false,
                has_file: true,
            };
            let found = history.wanted(&hashes(setting), &hashes(present));
            assert_eq!(found, hashes(wanted), "{before} to {setting}: {present}");
        }
    }

    #[test]
    fn version_1_of_the_file_is_read_and_a_cut_one_is_not() {
        let (a, b) = ("61".repeat(32), "62".repeat(32));
        let text = format!("raftkv passwords 1\nsetting #{a}\nseen #{a} #{b}\n");
        assert_eq!(parse(&text), Some((hashes("a"), false)));
        assert_eq!(parse(&text[..40]), None);
    }
}
