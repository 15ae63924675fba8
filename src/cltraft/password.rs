//! Passwords from files, standard input and the terminal. None has to be on a command line, which other
//! users of the machine can read.

use super::command_line::backups::FileName;
use super::command_line::users::NewPassword;
use raftkv_host::text_file::{plain_string, secret_lines};
use raftkv_host::watched_files::read_file;
use raftkv_kv::hex;
use raftkv_protocol::acl::PASSWORD_CHARS_MIN;
use ring::rand::{SecureRandom, SystemRandom};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

/// The most bytes of standard input up to the end of a password.
const PASSWORD_BYTES_MAX: u64 = 4 * 1024;

/// The first line that is neither empty nor a comment. An existing password may look like a comment, so
/// that counts if there is nothing else. The error begins with the path.
pub fn from_file(path: &Path) -> Result<String, String> {
    let bytes = read_file(path)?;
    let password = password_in(&bytes).or_else(|| first_line(&bytes));
    password.ok_or_else(|| format!("{}: it is empty", path.display()))
}

fn password_in(bytes: &[u8]) -> Option<String> {
    secret_lines(&plain_string(bytes)).first().map(|line| (*line).to_owned())
}

fn first_line(bytes: &[u8]) -> Option<String> {
    let text = plain_string(bytes);
    text.lines().map(str::trim).find(|line| !line.is_empty()).map(str::to_owned)
}

/// 256 random bits, in hexadecimal.
pub fn generate() -> String {
    let mut random = [0; 32];
    SystemRandom::new().fill(&mut random).expect("the kernel has random numbers");
    hex(&random)
}

/// The new password of `user`, if it is to have one.
pub fn new(source: &NewPassword, user: &str) -> Result<Option<String>, String> {
    let password = match source {
        NewPassword::None => return Ok(None),
        NewPassword::Generate => generate(),
        NewPassword::File(FileName::Path(path)) => {
            let missing = || format!("{}: it is empty, or has only comments", path.display());
            let password = read_file(path).and_then(|it| password_in(&it).ok_or_else(missing));
            password.map_err(|error| format!("--new-password-file {error}"))?
        }
        _ if io::stdin().is_terminal() => from_terminal(user)?,
        NewPassword::Ask | NewPassword::File(FileName::Standard) => from_pipe(io::stdin().lock())?,
    };
    if password.is_empty() {
        return Err("the password is empty; --generate-password makes one".to_owned());
    }
    Ok(Some(password))
}

pub fn warn_if_short(password: &[u8]) {
    if password.len() < PASSWORD_CHARS_MIN {
        super::complain(&format!(
            "warning: a password of fewer than {PASSWORD_CHARS_MIN} characters may be guessed; \
             --generate-password makes a safe one"
        ));
    }
}

const NONE_IN_STDIN: &str =
    "standard input has no password; see --new-password-file and --generate-password";

/// Reads no further than the password's line, because the other end may stay open. Only what follows
/// shows whether a word after `#` is the password.
fn from_pipe(mut input: impl BufRead) -> Result<String, String> {
    let mut bytes = Vec::new();
    while read_line(&mut input, &mut bytes)? {
        if let Some(password) = password_in(&bytes).filter(|it| !it.starts_with('#')) {
            return Ok(password);
        }
    }
    password_in(&bytes).ok_or_else(|| NONE_IN_STDIN.to_owned())
}

/// Appends a line to `bytes`. Returns whether there was one.
fn read_line(input: &mut impl BufRead, bytes: &mut Vec<u8>) -> Result<bool, String> {
    let failed = |error| format!("cannot read standard input: {error}");
    let left = (PASSWORD_BYTES_MAX + 1).saturating_sub(bytes.len() as u64);
    let read = input.take(left).read_until(b'\n', bytes).map_err(failed)?;
    if bytes.len() as u64 > PASSWORD_BYTES_MAX && !bytes.ends_with(b"\n") {
        return Err(format!("a password has at most {PASSWORD_BYTES_MAX} bytes"));
    }
    // In UTF-16, as PowerShell writes it, one more byte belongs to the end of the line.
    if bytes.len() % 2 == 1 && bytes.contains(&0) {
        input.take(1).read_to_end(bytes).map_err(failed)?;
    }
    Ok(read > 0)
}

/// Asks twice, without echo.
fn from_terminal(user: &str) -> Result<String, String> {
    let failed = |error| format!("cannot hide the password on this terminal: {error}");
    let modes = tcgetattr(io::stdin()).map_err(failed)?;
    let mut hidden = modes.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden).map_err(failed)?;
    let ask = |prompt: &str| {
        // Without a prompt, the password can still be typed.
        let _ = io::stderr().write_all(prompt.as_bytes());
        let mut line = Vec::new();
        read_line(&mut io::stdin().lock(), &mut line)?;
        first_line(&line).ok_or_else(|| NONE_IN_STDIN.to_owned())
    };
    let typed = ask(&format!("New password of {user}: "))
        .and_then(|first| Ok((first, ask("Type it again: ")?)));
    tcsetattr(io::stdin(), OptionalActions::Now, &modes).map_err(failed)?;
    let (first, second) = typed?;
    if first == second { Ok(first) } else { Err("the two passwords differ".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_never_becomes_a_password() {
        let comment = "# The password of the administrator";
        let (plain, marked) = ("0123456789abcdef0123456789", "#1$generated-with-symbols!");
        for (before, password, after) in [
            ("", plain, "user: admin"),
            ("#password-of-the-admin-user-in-prod", plain, ""),
            ("------------------------------", plain, ""),
            ("", marked, comment),
        ] {
            let text = format!("\u{feff}{comment}\r\n{before}\r\n  {password}\r\n{after}\r\n");
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), &utf16] {
                assert_eq!(password_in(bytes).as_deref(), Some(password));
                assert_eq!(from_pipe(bytes).as_deref(), Ok(password));
            }
        }
        assert_eq!(from_pipe(comment.as_bytes()), Err(NONE_IN_STDIN.to_owned()));
    }
}
