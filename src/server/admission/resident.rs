//! The memory that this process may use, and what it uses.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// A smaller limit of a container counts as this, because a node has no smaller configuration.
const DETECTED_BYTES_MIN: usize = 128 * 1024 * 1024;
/// More than the kernel says about the memory and the cgroups of a process.
const KERNEL_FILE_BYTES_MAX: usize = 64 << 10;
/// One thread does not get new pages from the kernel faster than this.
const GROWTH_BYTES_PER_MS: usize = 8 << 20;
/// While less than a quarter of the limit is used, a reading may be wrong by this part of the limit.
const TOLERATED_PART: usize = 32;
const READING_AGE_MAX: Duration = Duration::from_millis(250);

/// The default of `--memory-limit`, in bytes: the lowest limit of this process's cgroups, or else the
/// memory of the machine. `None` where there is no `/proc`.
pub fn available_memory_bytes() -> Option<usize> {
    detected_memory_bytes().map(|bytes| bytes.max(DETECTED_BYTES_MIN))
}

/// Returns whether the container is below the smallest configuration, and below this limit.
pub fn warn_of_small_container(limit_bytes: usize) -> bool {
    let is_small = |bytes: &usize| *bytes < limit_bytes.min(DETECTED_BYTES_MIN);
    let Some(bytes) = detected_memory_bytes().filter(is_small) else { return false };
    log::warn!(
        "this container has {} MiB of memory, but a node plans with {} MiB. It may be killed under \
         load, or as its data grow: allow more memory",
        bytes >> 20,
        limit_bytes >> 20
    );
    true
}

/// The memory of the machine, whatever the limit of the container is.
pub fn machine_memory_bytes() -> Option<usize> {
    raftkv_host::return_if_simulated!(|_host| None);
    let meminfo = read_front(Path::new("/proc/meminfo"))?;
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()? * 1024)
}

fn detected_memory_bytes() -> Option<usize> {
    let machine = machine_memory_bytes()?;
    let cgroups = read_front(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let cgroup = cgroup_limit(&cgroups, Path::new("/sys/fs/cgroup")).unwrap_or(usize::MAX);
    Some(machine.min(cgroup))
}

/// These files have no size, so `read_to_string` would begin with 32 bytes and take up to ten calls.
fn read_front(path: &Path) -> Option<String> {
    let mut text = String::with_capacity(KERNEL_FILE_BYTES_MAX);
    File::open(path).ok()?.take(KERNEL_FILE_BYTES_MAX as u64).read_to_string(&mut text).ok()?;
    Some(text)
}

/// `cgroups` is the text of `/proc/self/cgroup`. A parent's limit holds for its children, and in a
/// container the root of the hierarchy may be the container's own cgroup.
fn cgroup_limit(cgroups: &str, mounted_at: &Path) -> Option<usize> {
    let limit_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        // Beyond `memory.high`, the kernel slows a process down until it is as good as gone.
        let (root, files): (_, &[&str]) = match controllers {
            "" => (mounted_at.to_owned(), &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                (mounted_at.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let paths = groups.flat_map(|group| files.iter().map(|file| root.join(group.join(file))));
        paths.filter_map(|path| read_front(&path)?.trim().parse::<usize>().ok()).min()
    };
    cgroups.lines().filter_map(limit_of).min()
}

/// Reads the resident memory. The file stays open, so that this works without a free descriptor.
#[derive(Debug)]
pub struct ResidentMeter {
    statm: &'static Option<File>,
    /// The last result of [`ResidentMeter::measure`], and its time.
    last: Option<(usize, Instant)>,
}

/// For how long a reading is good enough for all decisions.
fn reading_lifetime(resident_bytes: usize, limit_bytes: usize) -> Duration {
    let tolerated = if resident_bytes < limit_bytes / 4 { limit_bytes / TOLERATED_PART } else { 0 };
    Duration::from_millis((tolerated / GROWTH_BYTES_PER_MS) as u64).min(READING_AGE_MAX)
}

impl ResidentMeter {
    pub fn open() -> Self {
        static STATM: LazyLock<Option<File>> =
            LazyLock::new(|| File::open("/proc/self/statm").ok());
        ResidentMeter { statm: &STATM, last: None }
    }

    /// Like [`ResidentMeter::bytes`], but far from the limit it repeats a recent reading.
    pub fn recent_bytes(&mut self, limit_bytes: usize, now: Instant) -> Option<usize> {
        raftkv_host::return_if_simulated!(|_host| self.bytes());
        match self.last {
            Some((bytes, at)) if now < at + reading_lifetime(bytes, limit_bytes) => Some(bytes),
            _ => self.measure(now),
        }
    }

    pub fn measure(&mut self, now: Instant) -> Option<usize> {
        let bytes = self.bytes()?;
        self.last = Some((bytes, now));
        Some(bytes)
    }

    /// Without the pages of files, which the kernel can drop.
    pub fn bytes(&self) -> Option<usize> {
        raftkv_host::return_if_simulated!(|host| Some(host.resident_bytes()));
        let (resident, of_files) = self.read()?;
        Some(resident.saturating_sub(of_files))
    }

    /// With the pages of files.
    pub fn all_bytes(&self) -> Option<usize> {
        Some(self.read()?.0)
    }

    /// All resident bytes, and those of files.
    fn read(&self) -> Option<(usize, usize)> {
        let mut text = [0; 128];
        let length = self.statm.as_ref()?.read_at(&mut text, 0).ok()?;
        let fields = str::from_utf8(&text[..length]).ok()?.split(' ').skip(1);
        let mut bytes =
            fields.map(|pages| Some(pages.parse::<usize>().ok()? * rustix::param::page_size()));
        Some((bytes.next()??, bytes.next()??))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_reading_is_repeated_only_for_a_moment_and_far_from_the_limit() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        // No process has this size, which is no multiple of a page.
        let old_bytes = (100 << 20) + 1;
        let is_repeated = |limit_bytes, age| {
            let mut meter =
                ResidentMeter { last: Some((old_bytes, start)), ..ResidentMeter::open() };
            meter.recent_bytes(limit_bytes, start + age).unwrap() == old_bytes
        };
        assert!(is_repeated(1 << 30, ms(3)) && !is_repeated(1 << 30, ms(4)));
        assert!(!is_repeated(400 << 20, ms(0)));
        assert!(!is_repeated(usize::MAX, READING_AGE_MAX));
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_parents_counts_in_both_versions() {
        let root = std::env::temp_dir().join(format!("raftkv-cgroups-{}", std::process::id()));
        for (file, text) in [
            ("pod/memory.max", "3000\n"),
            ("pod/node/memory.max", "max\n"),
            ("pod/slowed/memory.high", "2500\n"),
            ("memory/memory.limit_in_bytes", "2000\n"),
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), text).unwrap();
        }
        let found = [
            "0::/pod/node\n",
            "4:cpu:/a\n5:memory:/docker/1\n0::/\n",
            "0::/other\n",
            "0::/pod/slowed\n",
        ]
        .map(|cgroups| cgroup_limit(cgroups, &root));
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(found, [Some(3000), Some(2000), None, Some(2500)]);
    }
}
