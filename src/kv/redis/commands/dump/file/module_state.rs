//! The record in which a module of Redis keeps what it has besides keys.
//!
//! The record is the id of a data type, and then values that each begin with their kind, up to the kind
//! 0. The first value says whether the record stands before or after the keys.

use super::super::input::{BAD_FORMAT, Input, Parsed};
use super::super::output::Output;
use super::{RdbItem, SearchItem, indexes};

/// An id has nine letters of this alphabet, and then ten bits for a version.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const VERSION_BITS: u32 = 10;

pub(super) const SEARCH_TYPE: &str = "ft_index0";
const DICTIONARIES_TYPE: &str = "scdtype00";

#[derive(Debug, Clone, PartialEq)]
pub(super) enum ModuleValue {
    Number(u64),
    Double(f64),
    Text(Vec<u8>),
}

pub(super) struct ModuleState {
    pub name: String,
    pub version: u64,
    pub values: Vec<ModuleValue>,
}

impl ModuleState {
    pub fn read(input: &mut Input<'_>) -> Parsed<Self> {
        let id = input.length()?;
        let letter =
            |place: u32| ALPHABET[(id >> (VERSION_BITS + 6 * place)) as usize % 64] as char;
        let name = (0..9).rev().map(letter).collect();
        let (version, mut values) = (id % (1 << VERSION_BITS), Vec::new());
        loop {
            values.push(match input.length()? {
                0 => return Ok(ModuleState { name, version, values }),
                1 | 2 => ModuleValue::Number(input.length()?),
                3 => ModuleValue::Double(f32::from_le_bytes(input.array()?).into()),
                4 => ModuleValue::Double(f64::from_le_bytes(input.array()?)),
                5 => ModuleValue::Text(input.element()?),
                _ => return Err(BAD_FORMAT),
            });
        }
    }

    pub fn write(&self, out: &mut Output<'_>) {
        let place =
            |letter| ALPHABET.iter().position(|it| *it == letter).expect("it is ours") as u64;
        let letters = self.name.bytes().fold(0, |id, letter| id << 6 | place(letter));
        out.length(letters << VERSION_BITS | self.version);
        for value in &self.values {
            match value {
                ModuleValue::Number(number) => out.length(2).length(*number),
                ModuleValue::Double(double) => out.length(4).bytes(&double.to_le_bytes()),
                ModuleValue::Text(text) => out.length(5).string(text),
            };
        }
        out.length(0);
    }

    /// What raftkv takes of the record, and what it leaves out.
    pub fn items(&self) -> Vec<RdbItem> {
        // A module that nobody has used writes only zeros.
        if self.values.iter().skip(1).all(|it| *it == ModuleValue::Number(0)) {
            return Vec::new();
        }
        match &self.name[..] {
            SEARCH_TYPE => indexes::read(self).into_iter().map(RdbItem::Search).collect(),
            DICTIONARIES_TYPE => vec![RdbItem::Search(SearchItem::dictionaries())],
            name => {
                let what = format!("what a module keeps besides keys, in the record {name}");
                vec![RdbItem::LeftOut(what)]
            }
        }
    }
}
