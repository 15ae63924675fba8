//! The folder of files that a node really has.

use super::folder::{Folder, folder};
use crate::support::wal_model::{command, config, hard_state};
use raftkv_wal::{Disk, FileDisk, Identity, Wal, WalError};
use rustix::fs::OFlags;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

#[test]
fn a_part_of_a_file_ends_where_the_file_ends() {
    let folder = folder("parts");
    let disk = FileDisk::open(&folder).unwrap();
    let content: Vec<u8> = (0..100).collect();
    fs::write(folder.join("file"), &content).unwrap();
    for (offset, bytes, expected) in
        [(0, 100, 0..100), (10, 20, 10..30), (60, 70, 60..100), (100, 5, 0..0), (500, 5, 0..0)]
    {
        let part = disk.read_at("file", offset, bytes).unwrap();
        assert_eq!(part, content[expected], "{bytes} bytes from {offset}");
    }
    fs::create_dir(folder.join("no file")).unwrap();
    assert!(disk.read_at("no file", 0, 5).is_err());
    assert!(disk.read_at("missing", 0, 5).is_err());
}

#[test]
fn a_file_has_its_length_and_its_room_from_the_beginning() {
    let folder = folder("lengths");
    let mut disk = FileDisk::open(&folder).unwrap();
    let sizes = |name: &str| {
        let metadata = fs::metadata(folder.join(name)).unwrap();
        (metadata.len(), metadata.blocks() * 512 >= metadata.len())
    };
    disk.create("new", 1 << 20).unwrap();
    assert_eq!(sizes("new"), (1 << 20, true));
    fs::write(folder.join("short"), b"abc").unwrap();
    disk.open("short", 1 << 20).unwrap();
    assert_eq!(sizes("short"), (1 << 20, true));
    assert_eq!(disk.read_at("short", 0, 5).unwrap(), b"abc\0\0");
    disk.open("short", 10).unwrap();
    assert_eq!(sizes("short").0, 1 << 20, "it is never shortened");
}

/// The kernel takes long to free a large file, and the process has only so many files.
#[test]
fn the_room_of_removed_files_is_freed_later_only_if_they_are_large_and_few() {
    const LARGE: u64 = (2 << 20) + 1;
    let folder = folder("removed");
    let mut disk = FileDisk::open(&folder).unwrap();
    for (bytes, files, held) in [(10, 1, 0), (LARGE - 1, 1, 0), (LARGE, 1, 1), (LARGE, 9, 8)] {
        for file in 0..files {
            let name = file.to_string();
            disk.create(&name, bytes).unwrap();
            disk.remove(&name).unwrap();
            assert!(!folder.join(name).exists());
        }
        assert_eq!(disk.leaving_bytes(), held * bytes, "{files} files of {bytes} bytes");
        while disk.leaving_bytes() > 0 {
            disk.free_some().unwrap();
        }
    }
    assert!(disk.remove("missing").is_err());
}

#[test]
fn what_the_kernel_cannot_sync_is_an_error() {
    let folder = folder("syncs");
    let mut disk = FileDisk::open(&folder).unwrap();
    std::os::unix::fs::symlink("/dev/null", folder.join("no file")).unwrap();
    let mut file = disk.open("no file", 0).unwrap();
    assert!(disk.sync_data(&mut file).is_err());
}

#[test]
fn the_free_room_is_that_of_the_file_system() {
    let folder = folder("free");
    let free = FileDisk::open(&folder).unwrap().free_bytes().unwrap().expect("it is known");
    let system = rustix::fs::statvfs(&*folder).unwrap();
    let expected = system.f_bavail * system.f_frsize;
    // Others write to it as well.
    assert!(free.abs_diff(expected) <= expected / 2, "{free} of {expected} bytes");
}

#[test]
fn a_folder_may_be_named_relative_to_the_current_one() {
    let folder = Folder(PathBuf::from(format!("relative-{}", std::process::id())));
    FileDisk::open(&folder).unwrap();
    assert!(folder.join("LOCK").exists());
}

#[test]
fn only_the_folder_of_a_node_that_has_run_is_opened_as_an_existing_one() {
    let folder = folder("existing");
    for _ in 0..2 {
        let error = FileDisk::open_existing(&folder).err().expect("there is no node");
        assert!(matches!(error, WalError::Foreign { .. }));
        assert!(error.to_string().contains("holds no node's data"), "{error}");
        assert!(!folder.join("LOCK").exists(), "nothing was made");
        fs::create_dir_all(&*folder).unwrap();
    }
    Identity::load_or_create(&mut FileDisk::open(&folder).unwrap(), 1, 2, "raft-2", 17).unwrap();
    FileDisk::open_existing(&folder).unwrap();
}

/// Whether this process writes a file past the page cache.
fn is_direct(path: &Path) -> bool {
    let mut open = fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap());
    let file = open.find(|fd| fs::read_link(fd.path()).is_ok_and(|to| to == path)).unwrap();
    let info = Path::new("/proc/self/fdinfo").join(file.file_name());
    let info = fs::read_to_string(info).unwrap();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
    u32::from_str_radix(flags.trim(), 8).unwrap() & OFlags::DIRECT.bits() != 0
}

/// So a restart reads what the disk has, and a sync need not write whole pages.
#[test]
fn a_log_goes_past_the_page_cache_if_the_file_system_can_do_that() {
    let folder = folder("direct");
    let (mut wal, _) = Wal::open(FileDisk::open(&folder).unwrap(), config(1 << 20)).unwrap();
    let path = folder.join("wal-0000000000000001.log");
    let flags = OFlags::DIRECT.bits() as i32;
    if OpenOptions::new().write(true).custom_flags(flags).open(&path).is_err() {
        return;
    }
    for (index, bytes) in (1..).zip([1, 600, 5000, 90_000]) {
        wal.append_entries(&[command(1, index, &vec![1; bytes])]);
        wal.append_hard_state(hard_state(index, None));
        wal.sync().unwrap();
        assert!(is_direct(&path), "after {bytes} bytes");
    }
}

/// A node that makes its folder must sync the parent, so it has to be able to read the parent.
#[test]
fn in_a_parent_that_cannot_be_read_only_a_folder_that_exists_is_opened() {
    let parent = folder("unreadable");
    fs::create_dir_all(parent.join("old")).unwrap();
    fs::set_permissions(&*parent, Permissions::from_mode(0o300)).unwrap();
    let open = || {
        // Root may read everything. This thread gives that up.
        let mut rights = capabilities(None).unwrap();
        rights.effective = CapabilitySet::empty();
        set_capabilities(None, rights).unwrap();
        ["old", "new"].map(|name| FileDisk::open(&parent.join(name)).err().map(|e| e.to_string()))
    };
    let [old, new] = std::thread::scope(|scope| scope.spawn(open).join().unwrap());
    fs::set_permissions(&*parent, Permissions::from_mode(0o700)).unwrap();
    assert_eq!(old, None);
    assert!(new.as_ref().is_some_and(|error| error.contains("sync")), "{new:?}");
}
