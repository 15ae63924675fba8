//! Checks environment variables, for both programs.

use std::ffi::OsString;

/// Our variables that do not begin with `RAFTKV_`.
const OTHERS: [&str; 2] = ["MINOMBREPOD", "MISUBDOMINIODNS"];

/// Refuses one of our variables if its value is not UTF-8. Otherwise it would be ignored silently.
pub fn check(variables: impl Iterator<Item = (OsString, OsString)>) -> Result<(), String> {
    for (name, value) in variables {
        let name = name.to_string_lossy();
        let is_ours = name.starts_with("RAFTKV_") || OTHERS.contains(&&*name);
        if is_ours && value.to_str().is_none() {
            return Err(format!("{name}: its value is not UTF-8 text"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    #[test]
    fn only_variables_of_ours_have_to_be_text() {
        let bytes = || OsString::from_vec(b"/data/\xff".to_vec());
        let check = |name: &str, value| check([(name.into(), value)].into_iter());
        assert!(check("RAFTKV_DATA_DIR", bytes()).unwrap_err().starts_with("RAFTKV_DATA_DIR: "));
        assert!(check("MINOMBREPOD", bytes()).is_err());
        assert_eq!(check("PATH", bytes()), Ok(()));
        assert_eq!(check("RAFTKV_DATA_DIR", "/data/\u{f1}".into()), Ok(()));
    }
}
