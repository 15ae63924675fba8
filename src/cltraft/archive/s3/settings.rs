//! The variables and the two files that configure AWS's tools.

use std::collections::BTreeMap;
use std::io::ErrorKind;

/// The first of these that is set. A Secret that was made with `echo` ends in a line break.
pub(super) fn variable(names: &[&str]) -> Option<String> {
    let values = names.iter().filter_map(|name| std::env::var(name).ok());
    values.map(|value| value.trim().to_owned()).find(|value| !value.is_empty())
}

/// The settings of one profile, from `~/.aws/config` and `~/.aws/credentials`.
#[derive(Debug, Default)]
pub(super) struct Profile(BTreeMap<String, String>);

impl Profile {
    pub fn read() -> Result<Self, String> {
        let named = variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]);
        let name = named.as_deref().unwrap_or("default");
        let mut profile = Profile::default();
        for (given, file) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let given = variable(&[given]);
            let usual = || variable(&["HOME"]).map(|home| format!("{home}/.aws/{file}"));
            let Some(path) = given.clone().or_else(usual) else { continue };
            match std::fs::read_to_string(&path) {
                Ok(text) => profile.add(&text, name),
                // The home directory may be another user's, as under `sudo`.
                Err(error) if error.kind() == ErrorKind::NotFound || given.is_none() => {}
                Err(error) => return Err(format!("cannot read {path}: {error}")),
            }
        }
        // Keys in the environment need no profile.
        if name != "default" && profile.0.is_empty() && variable(&["AWS_ACCESS_KEY_ID"]).is_none() {
            return Err(format!("the files of AWS have no profile {name}"));
        }
        Ok(profile)
    }

    fn add(&mut self, text: &str, name: &str) {
        // The indentation of a key without a value, whose block of deeper lines belongs to one service.
        let (mut is_ours, mut block) = (false, None);
        for whole in text.trim_start_matches('\u{feff}').lines() {
            let (line, indentation) = (whole.trim(), whole.len() - whole.trim_start().len());
            if let Some((section, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
                is_ours = section.trim().strip_prefix("profile ").unwrap_or(section).trim() == name;
                block = None;
            } else if let Some((key, value)) = line.split_once('=')
                && is_ours
                && !line.starts_with(['#', ';'])
                && block.is_none_or(|outer| indentation <= outer)
            {
                block = value.is_empty().then_some(indentation);
                self.0.insert(key.trim().to_lowercase(), value.trim().to_owned());
            }
        }
    }

    pub fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).filter(|value| !value.is_empty()).cloned()
    }

    /// Variables outrank the files.
    pub fn setting(&self, variables: &[&str], key: &str) -> Option<String> {
        variable(variables).or_else(|| self.get(key))
    }
}

/// The address of one of Amazon's own services.
pub(super) fn amazon_endpoint(service: &str, region: &str) -> String {
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://{service}.{region}.amazonaws.com{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_has_only_its_own_settings() {
        let text = "[default]\nregion = a\n[profile backup] # ours\r\nREGION=b\r\n# region = c\n\
                    s3 =\n  region = d\nkey = x=y\n[backup2]\nregion = e\n";
        let mut profile = Profile::default();
        profile.add(text, "backup");
        assert_eq!(
            [profile.get("region"), profile.get("key")],
            ["b", "x=y"].map(|it| Some(it.into()))
        );
    }
}
