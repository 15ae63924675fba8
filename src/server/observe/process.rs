//! What Linux reports about this process.

use rustix::process::{Resource, getrlimit};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;
use std::time::Duration;

/// CPU time in user mode and in the kernel. The process forks no others.
pub fn cpu_times() -> Option<[Duration; 2]> {
    // Opening the file takes longer than reading it.
    static STAT: OnceLock<File> = OnceLock::new();
    if STAT.get().is_none() {
        STAT.set(File::open("/proc/self/stat").ok()?).ok();
    }
    // The times are among the first 15 fields.
    let mut stat = [0; 512];
    let length = STAT.get()?.read_at(&mut stat, 0).ok()?;
    cpu_times_in(&String::from_utf8_lossy(&stat[..length]))
}

fn cpu_times_in(stat: &str) -> Option<[Duration; 2]> {
    // The name of the program is in parentheses, and may hold anything.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut times = rest.split_ascii_whitespace().skip(11).map(str::parse::<u64>);
    // Programs are told hundredths of a second, whatever the kernel counts in.
    let mut next = || Some(Duration::from_millis(times.next()?.ok()? * 10));
    Some([next()?, next()?])
}

pub fn open_files() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    // From Linux 6.2 on, the size of the directory is the count, which saves listing every connection.
    match fs::metadata(DIRECTORY).ok()?.len() {
        0 => Some(fs::read_dir(DIRECTORY).ok()?.count() as u64),
        count => Some(count),
    }
}

pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_behind_any_name_of_the_program() {
        let stat = "7 (a) b 9) S 1 7 7 0 -1 4194560 100 0 0 0 250 31 0 0 20 0 1 0 100 200 300";
        let [user, system] = cpu_times_in(stat).expect("a line as Linux writes it");
        assert_eq!((user.as_millis(), system.as_millis()), (2500, 310));
        assert_eq!((cpu_times_in("7 (a) S 1"), cpu_times_in("")), (None, None));
    }
}
