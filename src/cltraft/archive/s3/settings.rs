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
        let (mut profile, mut texts) = (Profile::default(), Vec::new());
        for (given, file) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let given = variable(&[given]);
            let usual = || variable(&["HOME"]).map(|home| format!("{home}/.aws/{file}"));
            let Some(path) = given.clone().or_else(usual) else { continue };
            match std::fs::read_to_string(&path) {
                Ok(text) => texts.push(text),
                // The home directory may be another user's, as under `sudo`.
                Err(error) if error.kind() == ErrorKind::NotFound || given.is_none() => {}
                Err(error) => return Err(format!("cannot read {path}: {error}")),
            }
        }
        texts.iter().for_each(|text| profile.add(text, name));
        profile.add_services(&texts)?;
        // Keys in the environment need no profile.
        if name != "default" && profile.0.is_empty() && variable(&["AWS_ACCESS_KEY_ID"]).is_none() {
            return Err(format!("the files of AWS have no profile {name}"));
        }
        Ok(profile)
    }

    /// Adds the section that the setting `services` names.
    fn add_services(&mut self, texts: &[String]) -> Result<(), String> {
        let Some(name) = self.get("services") else { return Ok(()) };
        let mut services = Profile::default();
        texts.iter().for_each(|text| services.add(text, &format!("services {name}")));
        if services.0.is_empty() {
            return Err(format!("the files of AWS have no section [services {name}]"));
        }
        self.0.extend(services.0.into_iter().map(|(key, it)| (format!("services.{key}"), it)));
        Ok(())
    }

    fn add(&mut self, text: &str, name: &str) {
        // A key without a value and its indentation. Its block of deeper lines belongs to one service.
        let (mut is_ours, mut block) = (false, None::<(String, usize)>);
        for whole in text.trim_start_matches('\u{feff}').lines() {
            let (line, indentation) = (whole.trim(), whole.len() - whole.trim_start().len());
            if let Some((section, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
                let section = section.split_whitespace().collect::<Vec<_>>().join(" ");
                is_ours = section.strip_prefix("profile ").unwrap_or(&section) == name;
                block = None;
            } else if let Some((key, value)) = line.split_once('=')
                && is_ours
                && !line.starts_with(['#', ';'])
            {
                let mut key = key.trim().to_lowercase();
                match &block {
                    Some((service, outer)) if indentation > *outer => {
                        key = format!("{service}.{key}")
                    }
                    _ => block = value.is_empty().then(|| (key.clone(), indentation)),
                }
                self.0.insert(key, value.trim().to_owned());
            }
        }
    }

    /// The address that is configured for `s3` or `sts`, in the order of AWS's tools.
    pub fn endpoint(&self, service: &str) -> Option<String> {
        let own = format!("AWS_ENDPOINT_URL_{}", service.to_uppercase());
        self.setting(&[&own, "AWS_ENDPOINT_URL"], &format!("services.{service}.endpoint_url"))
            .or_else(|| self.get("endpoint_url"))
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
    fn a_profile_has_the_endpoints_of_its_services() {
        let text = "[services mine]\ns3 =\n  endpoint_url = a\nsts =\n  endpoint_url = b\n\
                    [services other]\ns3 =\n  endpoint_url = c\n[default]\nservices = mine\n";
        let mut profile = Profile::default();
        profile.add(text, "default");
        assert!(profile.add_services(&[]).unwrap_err().contains("[services mine]"));
        profile.add_services(&[text.to_owned()]).unwrap();
        assert_eq!(profile.get("services.s3.endpoint_url").as_deref(), Some("a"));
        assert_eq!(profile.get("services.sts.endpoint_url").as_deref(), Some("b"));
    }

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
