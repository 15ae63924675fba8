//! Passwords from files, standard input and the terminal. None has to be on a command line, which other
//! users of the machine can read.

use super::command_line::backups::FileName;
use super::command_line::users::NewPassword;
use crate::kv::hex;
use crate::protocol::acl::PASSWORD_CHARS_MIN;
use crate::util::text_file::plain_string;
use crate::util::watched_files::read_file;
use ring::rand::{SecureRandom, SystemRandom};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

/// The longest line of standard input that is a password.
const PASSWORD_BYTES_MAX: u64 = 4 * 1024;

/// The first line that is not empty. The error begins with the path.
pub fn from_file(path: &Path) -> Result<String, String> {
    first_line(&read_file(path)?).ok_or_else(|| format!("{}: it is empty", path.display()))
}

fn first_line(bytes: &[u8]) -> Option<String> {
    plain_string(bytes).lines().map(str::trim).find(|line| !line.is_empty()).map(str::to_owned)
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
            from_file(path).map_err(|error| format!("--new-password-file {error}"))?
        }
        _ if io::stdin().is_terminal() => from_terminal(user)?,
        NewPassword::Ask | NewPassword::File(FileName::Standard) => from_stdin()?,
    };
    if password.len() < PASSWORD_CHARS_MIN {
        return Err(format!(
            "a password needs at least {PASSWORD_CHARS_MIN} characters; --generate-password makes one"
        ));
    }
    Ok(Some(password))
}

fn from_stdin() -> Result<String, String> {
    let mut line = Vec::new();
    let read = io::stdin().lock().take(PASSWORD_BYTES_MAX + 1).read_until(b'\n', &mut line);
    read.map_err(|error| format!("cannot read standard input: {error}"))?;
    if line.len() as u64 > PASSWORD_BYTES_MAX && !line.ends_with(b"\n") {
        return Err(format!("a password has at most {PASSWORD_BYTES_MAX} bytes"));
    }
    let missing = "standard input has no password; see --new-password-file and --generate-password";
    first_line(&line).ok_or_else(|| missing.to_owned())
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
        from_stdin()
    };
    let typed = ask(&format!("New password of {user}: "))
        .and_then(|first| Ok((first, ask("Type it again: ")?)));
    tcsetattr(io::stdin(), OptionalActions::Now, &modes).map_err(failed)?;
    let (first, second) = typed?;
    if first == second { Ok(first) } else { Err("the two passwords differ".to_owned()) }
}
