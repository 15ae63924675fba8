//! Replaces the arguments that `ps` shows to all users of the machine, as Redis does. They may have
//! passwords.
//!
//! The kernel reads the command line from the memory of the process. Safe code can write there through
//! `/proc/self/mem`, which needs no privilege and no help from the C library.

use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;

/// The place of `arg_start` in `/proc/self/stat`, counted from the first field after the program's name.
const ARG_START_FIELD: usize = 45;

/// Leaves the program's name, and as many of these words as have room. Afterwards
/// [`std::env::args_os`] gives only that name correctly.
///
/// # Errors
///
/// There is no `/proc`, or it does not let this process write. Nothing has changed.
pub fn replace(words: &[&str]) -> io::Result<()> {
    let mut args = std::env::args_os().map(|arg| [arg.into_vec(), vec![0]].concat());
    let program = args.next().unwrap_or_default();
    let given: Vec<u8> = args.flatten().collect();
    let offset = arg_start()? + program.len() as u64;
    let memory = File::options().read(true).write(true).open("/proc/self/mem")?;
    let mut found = vec![0; given.len()];
    memory.read_exact_at(&mut found, offset)?;
    // Under an emulator such as valgrind, that memory has the emulator's own arguments.
    if found != given {
        return Err(io::Error::other("another program has started this one"));
    }
    memory.write_all_at(&title(words, given.len()), offset)
}

fn arg_start() -> io::Result<u64> {
    let stat = fs::read("/proc/self/stat")?;
    let fields = stat.rsplit(|byte| *byte == b')').next().unwrap_or_default();
    let fields = String::from_utf8_lossy(fields);
    let start = fields.split_whitespace().nth(ARG_START_FIELD).and_then(|it| it.parse().ok());
    start.ok_or_else(|| io::Error::other("/proc/self/stat lacks the place of the arguments"))
}

/// The last byte stays zero, or the kernel would go on into the environment.
fn title(words: &[&str], bytes: usize) -> Vec<u8> {
    let mut title = Vec::new();
    for word in words {
        if title.len() + word.len() >= bytes {
            break;
        }
        title.extend(word.bytes().chain([0]));
    }
    title.resize(bytes, 0);
    title
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_has_the_length_of_the_arguments_and_ends_with_a_zero() {
        assert_eq!(title(&["ab", "c"], 7), b"ab\0c\0\0\0");
        assert_eq!(title(&["ab", "c"], 5), b"ab\0c\0");
        assert_eq!(title(&["ab", "c"], 4), b"ab\0\0");
        assert_eq!(title(&["ab", "c"], 0), b"");
    }
}
