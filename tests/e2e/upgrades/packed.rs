//! A data folder in one small file. Logs are allocated ahead, so most of a folder is zeros at the end of
//! its files.
//!
//! For each file: a line with its name, its length, and the number of bytes up to the last one that is
//! not zero. Then come these bytes.

use std::fs::{self, File};
use std::io::{BufRead, Read, Write};
use std::path::Path;

pub fn pack(folder: &Path, packed: &Path) {
    let entries = fs::read_dir(folder).expect("a data folder");
    let mut names: Vec<String> = entries
        .map(|entry| entry.expect("an entry").file_name().into_string().expect("text"))
        .collect();
    names.sort();
    let mut out = Vec::new();
    for name in names {
        let bytes = fs::read(folder.join(&name)).expect("a file");
        let kept = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        writeln!(out, "{name} {} {kept}", bytes.len()).expect("into memory");
        out.extend_from_slice(&bytes[..kept]);
    }
    fs::write(packed, out).expect("the file is the test's own");
}

pub fn unpack(packed: &Path, folder: &Path) {
    let packed = fs::read(packed).expect("it is in the repository");
    let mut rest = &packed[..];
    fs::create_dir_all(folder).expect("a folder for the node");
    while !rest.is_empty() {
        let mut line = String::new();
        rest.read_line(&mut line).expect("a line for each file");
        let [name, length, kept] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("not a name and two numbers: {line:?}");
        };
        let mut bytes = vec![0; kept.parse().expect("a number")];
        rest.read_exact(&mut bytes).expect("as many as it says");
        let mut file = File::create(folder.join(name)).expect("a file in the test's folder");
        file.write_all(&bytes).expect("there is room");
        file.set_len(length.parse().expect("a number")).expect("zeros need no room");
    }
}
