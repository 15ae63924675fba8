//! Draws an operator's steps from a seed, does them to a node and to the real Redis, and compares.
//!
//! Each write appends a new word to one list. The node must have Redis's list. The exception is a
//! volume in which the node's log has more than Redis has saved: then the node must have those writes.
//! `VOLUME_SEED` is the first seed, and `VOLUME_RUNS` their number.

use super::SMALL_SEGMENTS;
use crate::cli::redis_files::{
    BASE, INCREMENT, JOURNAL, has, persistence, save_in_background, shell, stop,
};
use crate::cli::takeover::RedisDir;
use crate::support::processes::await_condition;
use crate::support::resp::Resp;
use fastrand::Rng;
use std::fs;
use std::path::{Path, PathBuf};

const STARTS_PER_SEED: usize = 6;
/// Each copies the directory `$from` into `$to`. `rsync` compares whole seconds unless told otherwise.
const COPIES: [&str; 6] = [
    "tar -C $from -cf - . | tar -C $to -xf -",
    "cp -a $from/. $to",
    "cp -r $from/. $to",
    "rsync -a --modify-window=-1 $from/ $to",
    "rsync -a --modify-window=-1 --delete $from/ $to",
    "rm -r $to/*; cp -a $from/. $to",
];
/// The second pass of a move leaves the files that the node has removed since the first.
const PASS: &str = "rsync -a --modify-window=-1 ./ ../mirror || test $? = 24";

type List = Vec<String>;

struct Operator {
    random: Rng,
    is_append_only: bool,
    flags: Vec<&'static str>,
    /// The node's and Redis's.
    volumes: [RedisDir; 2],
    clients: Vec<Resp>,
    /// What both servers have acknowledged.
    list: List,
    words: usize,
    /// For each backup, the lists that the node's directory in it may have.
    backups: Vec<Vec<List>>,
}

fn files_in(dir: &Path, files: &mut Vec<PathBuf>) {
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files_in(&path, files);
        } else {
            files.push(path);
        }
    }
}

fn list_at(client: &mut Resp) -> List {
    let reply = client.ask("LRANGE list 0 -1");
    assert!(reply.starts_with('['), "{reply}");
    reply.trim_matches(['[', ']']).split_whitespace().map(str::to_owned).collect()
}

impl Operator {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let is_append_only = random.bool();
        let sync = random.choice(["always", "everysec"]).unwrap();
        let appends = if is_append_only { "yes" } else { "no" };
        let flags = vec!["--rdbcompression", "no", "--appendonly", appends, "--appendfsync", sync];
        println!("seed {seed}: {flags:?}");
        Operator {
            random,
            is_append_only,
            flags,
            volumes: [(); 2].map(|()| RedisDir::with("unrelated", "")),
            clients: Vec::new(),
            list: Vec::new(),
            words: 0,
            backups: Vec::new(),
        }
    }

    fn shell(&self, script: &str) {
        println!("{script}");
        self.volumes.iter().for_each(|volume| shell(&volume.path, script));
    }

    /// Returns the node's list and Redis's.
    fn start(&mut self) -> [List; 2] {
        let redis = std::env::var("REDIS_SERVER").unwrap_or("redis-server".to_owned());
        let flags =
            [&self.flags[..], &SMALL_SEGMENTS, &["--snapshot-log-bytes", "128KiB"]].concat();
        let [node, other] = &mut self.volumes;
        self.clients = vec![node.serve(&flags), other.serve_other(Path::new(&redis), &self.flags)];
        [0, 1].map(|server| list_at(&mut self.clients[server]))
    }

    fn write(&mut self) {
        self.words += 1;
        self.list.push(format!("word-{}.", self.words));
        let (push, length) = (format!("RPUSH list word-{}.", self.words), self.list.len());
        println!("{push}");
        self.clients.iter_mut().for_each(|it| it.expect(&[(&push, &format!(":{length}"))]));
    }

    fn fill(&mut self) {
        println!("fill segments");
        self.clients.iter_mut().for_each(super::fill_segments);
    }

    fn save(&mut self, command: &str) {
        println!("{command}");
        self.await_files();
        for client in &mut self.clients {
            if command == "SAVE" {
                client.expect(&[(command, "+OK")]);
            } else {
                save_in_background(client, command);
            }
        }
    }

    /// The append-only files of both servers may lack the last second.
    fn await_files(&mut self) {
        let (node, word) = (&self.volumes[0], self.list.last().unwrap());
        await_condition("the append-only files", || {
            !self.is_append_only
                || (persistence(&mut self.clients[0], "aof_rewrite_in_progress") == "0"
                    && has(node, JOURNAL, word)
                    && (has(node, INCREMENT, "only-raftkv") || has(node, BASE, word))
                    && persistence(&mut self.clients[1], "aof_buffer_length") == "0")
        });
    }

    /// Copies one file after the other, while writes and a save point fall in between.
    fn back_up_while_running(&mut self) {
        self.await_files();
        let (name, before) = (format!("../backup-{}", self.backups.len()), self.list.clone());
        let (order, is_dump_early) = (self.random.u64(..), self.random.bool());
        println!("copy to {name}, with dump.rdb early: {is_dump_early}");
        let listed = self.volumes.each_ref().map(|volume| {
            let mut files = Vec::new();
            files_in(&volume.path, &mut files);
            files.retain(|path| !path.to_string_lossy().contains("/raftkv."));
            files.sort();
            let mut random = Rng::with_seed(order);
            let mut is_early = |path: &Path| {
                if path.ends_with("dump.rdb") { is_dump_early } else { random.bool() }
            };
            Vec::from_iter(files.into_iter().map(|path| (is_early(&path), path)))
        });
        for is_early in [true, false] {
            for (volume, files) in self.volumes.iter().zip(&listed) {
                for (_, path) in files.iter().filter(|it| it.0 == is_early) {
                    let copy =
                        volume.path.join(&name).join(path.strip_prefix(&volume.path).unwrap());
                    fs::create_dir_all(copy.parent().unwrap()).unwrap();
                    // A file may be gone by now.
                    let _ = fs::copy(path, copy);
                }
            }
            if is_early {
                self.write();
                if self.random.bool() {
                    self.fill();
                }
                self.save("BGSAVE");
            }
        }
        self.backups.push(vec![before, self.list.clone()]);
    }

    fn serve(&mut self) {
        for _ in 0..self.random.usize(..5) {
            match self.random.u8(..9) {
                0 | 1 => self.fill(),
                2 => self.save("SAVE"),
                3 => self.save("BGSAVE"),
                4 if self.is_append_only => self.save("BGREWRITEAOF"),
                5 => self.back_up_while_running(),
                6 => self.shell(PASS),
                _ => self.write(),
            }
        }
        if self.random.bool() {
            println!("stop");
            self.volumes.iter_mut().for_each(stop);
        } else {
            println!("kill");
            self.await_files();
            self.volumes.iter_mut().for_each(|volume| volume.cluster.kill(0));
        }
    }

    fn move_volume(&mut self) {
        let copy = format!("from=.; to=../mirror; mkdir $to; {}", COPIES[self.random.usize(..3)]);
        let has_mirror = self.volumes[0].path.join("../mirror").exists();
        self.shell(if has_mirror { PASS } else { &copy });
        self.shell("rm -r *; mv ../mirror/* .; rmdir ../mirror");
    }

    /// Returns the lists that the node may take from its directory, and whether a backup was put back.
    fn handle_volumes(&mut self) -> (Vec<List>, bool) {
        if self.backups.is_empty() || self.random.u8(..3) == 0 {
            let to = format!("../backup-{}", self.backups.len());
            self.shell(&format!(
                "mkdir {to}; tar --exclude='raftkv.*' -cf - . | tar -C {to} -xf -"
            ));
            self.backups.push(vec![self.list.clone()]);
        }
        let backup = self.random.usize(..self.backups.len());
        let from = format!("../backup-{backup}");
        let outcome = match self.random.u8(..7) {
            0 => (vec![self.list.clone()], false),
            1 => {
                self.move_volume();
                (vec![self.list.clone()], false)
            }
            2 if self.is_append_only => {
                self.shell(&format!("cp {from}/dump.rdb . || true"));
                (vec![self.list.clone()], false)
            }
            2 | 3 => {
                let files = if self.is_append_only { "appendonlydir" } else { "dump.rdb" };
                let tar = format!("tar -C {from} -cf - {files} | tar -xf -");
                let copy = self.random.choice([format!("cp -r {from}/{files} ."), tar]).unwrap();
                self.shell(&copy);
                (Vec::new(), true)
            }
            _ => {
                // A first pass would keep files of the history that ends here.
                self.shell("rm -rf ../mirror");
                let moves = self.random.u8(..6);
                if moves == 0 {
                    self.move_volume();
                }
                let copy = self.random.choice(COPIES).unwrap();
                self.shell(&format!("from={from}; to=.; {copy}"));
                if moves == 1 {
                    self.move_volume();
                }
                (self.backups[backup].clone(), true)
            }
        };
        if outcome.1 {
            self.shell("rm -rf ../mirror");
        }
        outcome
    }

    fn run(mut self) {
        self.start();
        self.write();
        self.save("SAVE");
        for _ in 0..STARTS_PER_SEED {
            self.serve();
            let (in_directory, is_put_back) = self.handle_volumes();
            let [of_node, of_redis] = self.start();
            // The append-only files of a running server have any state from the time of their copy.
            let is_of_copy = |list| self.backups.iter().any(|it| it.len() > 1 && it.contains(list));
            let is_like_redis = of_node == of_redis
                || (self.is_append_only && is_of_copy(&of_node) && is_of_copy(&of_redis));
            assert!(
                in_directory.contains(&of_node) || (is_put_back && is_like_redis),
                "the node has {of_node:?}, Redis {of_redis:?}, and the directory {in_directory:?}\n{}",
                self.volumes[0].cluster.log(0)
            );
            if of_node != of_redis {
                self.clients[1]
                    .pipeline(&["DEL list", &format!("RPUSH list {}", of_node.join(" "))]);
            }
            self.list = of_node;
            self.write();
        }
    }
}

/// Promise: After a copy, a restore, a seed or a move, a node serves what Redis would serve.
#[test]
#[ignore = "needs redis-server and rsync"]
fn an_operator_gets_what_redis_would_serve() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first: u64 = number("VOLUME_SEED", 1);
    for seed in first..first + number("VOLUME_RUNS", 4) {
        Operator::new(seed).run();
    }
}
