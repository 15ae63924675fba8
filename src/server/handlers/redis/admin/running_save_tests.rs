//! Power cuts during a save. The files are real, and the test keeps account of what their syncs cover.

use super::running_save::{RunningSave, SaveTarget};
use raftkv_node::{Node, testing};
use raftkv_takeover::{FileHashes, FileKinds, KnownFiles, RedisFiles, SAVED_FILES, Syncs};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

type Inode = u64;

/// The files that a start of Redis or of the node reads.
#[derive(Default, Clone)]
struct Image {
    names: BTreeMap<PathBuf, Inode>,
    contents: BTreeMap<Inode, Vec<u8>>,
}

impl Image {
    /// A file that was never synced is empty.
    fn content(&self, inode: Option<&Inode>) -> Option<Vec<u8>> {
        inode.map(|inode| self.contents.get(inode).cloned().unwrap_or_default())
    }
}

struct Directory {
    root: PathBuf,
    /// The last one is the list of known files.
    paths: Vec<PathBuf>,
    durable: Image,
    /// An open file keeps its inode from being reused.
    held: Vec<File>,
}

fn inode_of(path: &Path) -> Option<Inode> {
    path.metadata().ok().map(|it| it.ino())
}

impl Directory {
    fn present(&mut self) -> Image {
        let mut image = Image::default();
        for (path, inode) in self.paths.iter().filter_map(|it| Some((it, inode_of(it)?))) {
            self.held.push(File::open(path).unwrap());
            image.names.insert(path.clone(), inode);
            image.contents.insert(inode, fs::read(path).unwrap());
        }
        image
    }

    fn complete_sync(&mut self, file: Rc<File>) {
        let (metadata, present) = (file.metadata().unwrap(), self.present());
        if metadata.is_file() {
            let link = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&*file));
            self.held.push(File::open(&link).unwrap());
            self.durable.contents.insert(metadata.ino(), fs::read(link).unwrap());
        }
        let is_within = |path: &PathBuf| inode_of(path.parent().unwrap()) == Some(metadata.ino());
        self.durable.names.retain(|path, _| !is_within(path));
        self.durable.names.extend(present.names.into_iter().filter(|(path, _)| is_within(path)));
    }

    /// The contents of `paths` after each possible power cut. Any unsynced name may survive.
    fn after_power_cuts(&mut self) -> Vec<Vec<Option<Vec<u8>>>> {
        let present = self.present();
        let after_cut = |survivors: usize| {
            let content = |(at, path): (usize, &PathBuf)| {
                let image = if survivors >> at & 1 == 1 { &present } else { &self.durable };
                self.durable.content(image.names.get(path))
            };
            self.paths.iter().enumerate().map(content).collect()
        };
        (0..1 << self.paths.len()).map(after_cut).collect()
    }

    fn known_files(&self, list: Option<&Vec<u8>>) -> KnownFiles {
        let scratch = self.root.join("scratch");
        fs::create_dir_all(&scratch).unwrap();
        fs::write(scratch.join(SAVED_FILES), list.map_or(&[][..], Vec::as_slice)).unwrap();
        KnownFiles::read(&scratch).unwrap().unwrap()
    }
}

/// Saves, and returns what power cuts before and after each sync would have left.
fn save_and_cut(directory: &mut Directory, node: &mut Node) -> Vec<Vec<Option<Vec<u8>>>> {
    let submitted = Rc::new(RefCell::new(Vec::new()));
    let queue = Rc::clone(&submitted);
    let mut target = SaveTarget {
        files: redis_files(&directory.root),
        data_dir: directory.root.join("data"),
        hashes: FileHashes::default(),
        syncs: Syncs::through(move |file, _| {
            queue.borrow_mut().push(Rc::clone(file));
            Box::new(Some(Ok(())))
        }),
        is_compressed: false,
        reserved_bytes: 0,
    };
    let kinds = FileKinds { rdb: true, aof: true };
    let mut running = RunningSave::begin(kinds, 0, &target, node).unwrap();
    let mut cuts = Vec::new();
    while !running.go_on(&mut target, node).unwrap() {
        for file in submitted.take() {
            cuts.extend(directory.after_power_cuts());
            directory.complete_sync(file);
        }
        cuts.extend(directory.after_power_cuts());
        target.syncs.poll().unwrap().unwrap();
    }
    cuts.sort();
    cuts.dedup();
    cuts
}

fn redis_files(root: &Path) -> RedisFiles {
    RedisFiles {
        dir: root.to_owned(),
        dbfilename: "dump.rdb".to_owned(),
        appendonly: true,
        appendfilename: "appendonly.aof".to_owned(),
        appenddirname: "appendonlydir".to_owned(),
        aof_load_truncated: true,
    }
}

/// Promise: A power cut during a save leaves whole files, and none that passes for a restore.
#[test]
fn a_power_cut_at_any_step_of_a_save_leaves_each_file_old_or_new_and_listed() {
    let root = std::env::temp_dir().join(format!("raftkv-cut-save-{}", std::process::id()));
    fs::create_dir_all(root.join("data")).unwrap();
    let files = redis_files(&root);
    let mut paths = ["1.base.rdb", "1.incr.aof", "manifest"].map(|it| files.part(it)).to_vec();
    paths.extend([files.snapshot(), root.join("data").join(SAVED_FILES)]);
    let mut directory = Directory { root, paths, durable: Image::default(), held: Vec::new() };
    let read =
        |directory: &Directory| Vec::from_iter(directory.paths.iter().map(|it| fs::read(it).ok()));
    let mut node = testing::leader();
    for line in ["rpush list first", "rpush list second"] {
        testing::send(&mut node, line);
        testing::finish(&mut node);
        let old = read(&directory);
        let cuts = save_and_cut(&mut directory, &mut node);
        let new = read(&directory);
        assert!(old[0] != new[0] && cuts.contains(&old) && cuts.contains(&new));
        for cut in cuts {
            let (list, contents) = cut.split_last().unwrap();
            let known = directory.known_files(list.as_ref());
            for (at, (path, content)) in directory.paths.iter().zip(contents).enumerate() {
                assert!(*content == old[at] || *content == new[at], "{path:?} is torn");
                let is_listed =
                    content.as_ref().is_none_or(|it| known.has_contents(path, xxh3_64(it)));
                assert!(is_listed, "{path:?} passes for a restore");
            }
        }
        assert!(directory.after_power_cuts().iter().all(|cut| *cut == new), "the save is durable");
    }
    fs::remove_dir_all(directory.root).unwrap();
}
