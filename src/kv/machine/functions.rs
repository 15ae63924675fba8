//! The libraries of Redis's `FUNCTION LOAD`, as a part of the state. Every change is an entry of the
//! log, so all nodes have the same libraries, and snapshots and backups have them too.
//!
//! The state machine runs no Lua. The client's node runs a library once to learn which functions it
//! registers, and the entry carries these beside the code.
//!
//! ```text
//! entry: opcode 1, kind 1; kinds 0 to 2: number 4, libraries; 3: a name; 4 and 5: a library
//! library: name, code, number of functions 4; for each: name, flags 1, description? 1, description
//! ```

use crate::Outcome;
use crate::entry::opcode::Opcode;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_list, put_option, put_u8, read_list};
use raftkv_util::resp::{error_reply, put_bulk};
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// The code, names and descriptions of all libraries. A snapshot has them in one piece.
pub const LIBRARIES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The functions of all libraries. Each change indexes them anew.
pub const FUNCTIONS_MAX: usize = 10_000;
/// The longest name of a library or a function.
pub const FUNCTION_NAME_BYTES_MAX: usize = 1024;

/// A flag's place is its bit in [`Function::flags`]. `FUNCTION LIST` shows them in this order.
pub const FUNCTION_FLAGS: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/// The longest entry: as many libraries as there may be, after its opcode, kind and count.
pub const FUNCTIONS_CHANGE_BYTES_MAX: usize = LIBRARIES_BYTES_MAX + 6;

pub const NO_LIBRARY: &str = "ERR Library not found";

/// The kinds of an entry after those of [`AddPolicy`].
const DELETE: u8 = 3;
const LOAD: u8 = 4;
const LOAD_REPLACE: u8 = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    pub flags: u8,
    pub description: Option<Vec<u8>>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Library {
    pub name: String,
    /// With its first line.
    pub code: Vec<u8>,
    pub functions: Vec<Function>,
    /// A hash of its encoding, and the length of that in bytes.
    digest: u64,
    bytes: usize,
}

/// What becomes of the existing libraries when others are added.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddPolicy {
    /// They stay, and one of the same name is an error.
    Append = 0,
    /// Those of the same names are replaced.
    Replace = 1,
    /// All are removed.
    Flush = 2,
}

/// An entry that changes the libraries. Its outcome is the reply in RESP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FunctionsChange {
    /// `FUNCTION RESTORE`, and `FUNCTION FLUSH`, which adds none. All are added, or none.
    Add(AddPolicy, Vec<Rc<Library>>),
    /// `FUNCTION LOAD`, which replies with the name.
    Load {
        replaces: bool,
        library: Rc<Library>,
    },
    Delete(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Functions {
    libraries: BTreeMap<String, Rc<Library>>,
    /// Each function's library and its place there, by its name in lower case.
    by_name: BTreeMap<String, (Rc<Library>, usize)>,
    /// The sums over the libraries.
    digest: u64,
    bytes: usize,
}

/// Whether a library or a function may have this name.
pub fn is_function_name(name: &[u8]) -> bool {
    (1..=FUNCTION_NAME_BYTES_MAX).contains(&name.len())
        && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

fn read_name(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    const WHAT: &str = "name of a library or function";
    let name = Some(reader.text(WHAT)?).filter(|name| is_function_name(name.as_bytes()));
    name.map(str::to_owned).ok_or(Malformed(WHAT))
}

impl Function {
    pub fn flag_names(&self) -> impl Iterator<Item = &'static str> {
        let has = |(bit, name)| (self.flags >> bit & 1 == 1).then_some(name);
        FUNCTION_FLAGS.into_iter().enumerate().filter_map(has)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (name, flags) = (read_name(reader)?, reader.u8("flags of a function")?);
        if flags >> FUNCTION_FLAGS.len() != 0 {
            return Err(Malformed("flags of a function"));
        }
        let description = reader.option("description", |reader| reader.blob("description"))?;
        Ok(Function { name, flags, description: description.map(<[u8]>::to_vec) })
    }
}

impl Library {
    pub fn new(name: String, code: Vec<u8>, functions: Vec<Function>) -> Rc<Self> {
        let (library, mut encoded) =
            (Library { name, code, functions, digest: 0, bytes: 0 }, Vec::new());
        library.encode(&mut encoded);
        Rc::new(Library { digest: xxh3_64(&encoded), bytes: encoded.len(), ..library })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_blob(out, self.name.as_bytes());
        put_blob(out, &self.code);
        put_list(out, &self.functions, |out, function| {
            put_blob(out, function.name.as_bytes());
            put_u8(out, function.flags);
            put_option(out, function.description.as_deref(), put_blob);
        });
    }

    fn read(reader: &mut Reader<'_>) -> Result<Rc<Self>, Malformed> {
        let (name, code) = (read_name(reader)?, reader.blob("code of a library")?);
        let functions = read_list(reader, Function::read)?;
        if functions.is_empty() {
            return Err(Malformed("number of functions"));
        }
        Ok(Library::new(name, code.to_vec(), functions))
    }
}

fn put_libraries(out: &mut Vec<u8>, libraries: &[Rc<Library>]) {
    put_list(out, libraries, |out, library| library.encode(out));
}

impl FunctionsChange {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![Opcode::ChangeFunctions as u8];
        match self {
            FunctionsChange::Add(policy, libraries) => {
                put_u8(&mut out, *policy as u8);
                put_libraries(&mut out, libraries);
            }
            FunctionsChange::Delete(name) => {
                put_u8(&mut out, DELETE);
                put_blob(&mut out, name.as_bytes());
            }
            FunctionsChange::Load { replaces, library } => {
                put_u8(&mut out, LOAD + u8::from(*replaces));
                library.encode(&mut out);
            }
        }
        out
    }

    pub fn decode(command: &[u8]) -> Result<Self, Malformed> {
        const WHAT: &str = "kind of a change of functions";
        if command.len() > FUNCTIONS_CHANGE_BYTES_MAX {
            return Err(Malformed("length of a change of functions"));
        }
        let mut reader = Reader::new(command);
        reader.u8("command kind")?;
        let change = match reader.u8(WHAT)? {
            DELETE => FunctionsChange::Delete(read_name(&mut reader)?),
            kind @ (LOAD | LOAD_REPLACE) => FunctionsChange::Load {
                replaces: kind == LOAD_REPLACE,
                library: Library::read(&mut reader)?,
            },
            kind => {
                let all = [AddPolicy::Append, AddPolicy::Replace, AddPolicy::Flush];
                let policy = *all.get(usize::from(kind)).ok_or(Malformed(WHAT))?;
                FunctionsChange::Add(policy, read_list(&mut reader, Library::read)?)
            }
        };
        reader.finish("command: bytes after its end").map(|()| change)
    }
}

/// The error of a change that would exceed the limits.
pub fn too_many_functions() -> String {
    format!(
        "ERR all libraries together may have {LIBRARIES_BYTES_MAX} bytes and {FUNCTIONS_MAX} \
         functions; nothing was done"
    )
}

impl Functions {
    pub fn is_empty(&self) -> bool {
        self.libraries.is_empty()
    }

    /// In the order of their names.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &Rc<Library>> {
        self.libraries.values()
    }

    /// The number of functions.
    pub fn count(&self) -> usize {
        self.by_name.len()
    }

    /// The function with this name in lower case.
    pub fn find(&self, name: &str) -> Option<(&Rc<Library>, &Function)> {
        self.by_name.get(name).map(|(library, place)| (library, &library.functions[*place]))
    }

    /// Whether this very library is still loaded.
    pub fn has(&self, library: &Rc<Library>) -> bool {
        self.libraries.get(&library.name).is_some_and(|it| Rc::ptr_eq(it, library))
    }

    /// 0 while there are none, so that older nodes have the same digest.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The encoded length of all libraries.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn apply(&mut self, change: FunctionsChange) -> Outcome {
        let mut reply = b"+OK\r\n".to_vec();
        let changed = match change {
            FunctionsChange::Add(policy, libraries) => self.with(policy, libraries),
            FunctionsChange::Load { replaces, library } => {
                reply.clear();
                put_bulk(&mut reply, library.name.as_bytes());
                match replaces || !self.libraries.contains_key(&library.name) {
                    true => self.with(AddPolicy::Replace, vec![library]),
                    false => Err(format!("ERR Library '{}' already exists", library.name)),
                }
            }
            FunctionsChange::Delete(name) if self.libraries.contains_key(&name) => {
                Functions::of(self.libraries().filter(|it| it.name != name).cloned())
            }
            FunctionsChange::Delete(_) => Err(NO_LIBRARY.to_owned()),
        };
        match changed {
            Ok(functions) => *self = functions,
            Err(error) => reply = error_reply(&error),
        }
        Outcome::reply(reply)
    }

    fn with(&self, policy: AddPolicy, added: Vec<Rc<Library>>) -> Result<Functions, String> {
        let mut kept = self.libraries.clone();
        match policy {
            AddPolicy::Append => {}
            AddPolicy::Replace => added.iter().for_each(|library| drop(kept.remove(&library.name))),
            AddPolicy::Flush => kept.clear(),
        }
        Functions::of(kept.into_values().chain(added))
    }

    /// The error is the reply, and names the later one of two that conflict.
    pub(crate) fn of(
        libraries: impl IntoIterator<Item = Rc<Library>>,
    ) -> Result<Functions, String> {
        let mut all = Functions::default();
        for library in libraries {
            if all.libraries.insert(library.name.clone(), Rc::clone(&library)).is_some() {
                return Err(format!("ERR Library {} already exists", library.name));
            }
            all.digest = all.digest.wrapping_add(library.digest);
            all.bytes += library.bytes;
            if all.bytes > LIBRARIES_BYTES_MAX
                || all.count() + library.functions.len() > FUNCTIONS_MAX
            {
                return Err(too_many_functions());
            }
            for (place, Function { name, .. }) in library.functions.iter().enumerate() {
                if all
                    .by_name
                    .insert(name.to_ascii_lowercase(), (Rc::clone(&library), place))
                    .is_some()
                {
                    return Err(format!("ERR Function {name} already exists"));
                }
            }
        }
        Ok(all)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_libraries(out, &self.libraries().cloned().collect::<Vec<_>>());
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let libraries = read_list(&mut reader, Library::read)?;
        reader.finish("libraries: bytes after their end")?;
        Functions::of(libraries).map_err(|_| Malformed("libraries of functions"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LEVEL_8, Loader, Machine};
    use raftkv_raft::{Entry, Payload};

    fn library(name: &str, function: &str, code_bytes: usize) -> Rc<Library> {
        let function = Function { name: function.into(), flags: 3, description: Some(b"d".into()) };
        Library::new(name.into(), vec![b' '; code_bytes], vec![function])
    }

    fn apply(machine: &mut Machine, change: &FunctionsChange) -> String {
        let bytes = change.to_bytes();
        assert_eq!(FunctionsChange::decode(&bytes).as_ref(), Ok(change));
        assert!(
            (0..bytes.len().min(99)).all(|end| FunctionsChange::decode(&bytes[..end]).is_err())
        );
        let (index, payload) = (machine.applied() + 1, Payload::Command(bytes.into()));
        let executed = machine.apply(&Entry { index, term: 1, payload }).unwrap().unwrap();
        String::from_utf8_lossy(executed.outcome.as_reply().unwrap()).trim_end().to_owned()
    }

    #[test]
    fn a_refused_change_leaves_all_libraries() {
        use AddPolicy::{Append, Flush, Replace};
        let machine = &mut Machine::default();
        let half = LIBRARIES_BYTES_MAX / 2;
        assert_eq!(
            apply(machine, &FunctionsChange::Add(Append, vec![library("a", "f", half)])),
            "+OK"
        );
        let digest = machine.digest();
        for (policy, last, error) in [
            (Append, library("a", "g", 1), "-ERR Library a already exists"),
            (Replace, library("c", "F", 1), "-ERR Function F already exists"),
            (Replace, library("c", "g", half), "-ERR all libraries together"),
            (Flush, library("b", "g", 1), "-ERR Library b already exists"),
        ] {
            let reply =
                apply(machine, &FunctionsChange::Add(policy, vec![library("b", "h", 1), last]));
            assert!(reply.starts_with(error), "{reply}");
            assert_eq!(machine.digest(), digest);
        }
        assert_eq!(apply(machine, &FunctionsChange::Delete("a".into())), "+OK");
        assert_eq!((machine.digest(), machine.level()), (0, Machine::default().level()));
    }

    #[test]
    fn a_snapshot_has_the_libraries() {
        let machine = &mut Machine::default();
        apply(machine, &FunctionsChange::Load { replaces: false, library: library("a", "f", 9) });
        assert_ne!(machine.digest(), 0);
        machine.begin_snapshot();
        let (snapshot, is_whole) = machine.snapshot_piece(usize::MAX);
        assert!(is_whole && snapshot.len() <= machine.snapshot_bytes());
        let mut loader = Loader::default();
        snapshot.chunks(1).for_each(|piece| loader.feed(piece).unwrap());
        let loaded = loader.finish().unwrap();
        assert_eq!(loaded.functions(), machine.functions());
        assert_eq!((loaded.digest(), loaded.level()), (machine.digest(), LEVEL_8));
    }
}
