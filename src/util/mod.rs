//! Small pieces that several subsystems share: encodings, units and files that people edit. None of them
//! has state of its own, and ARCHITECTURE.md says what each may use.

pub mod address;
pub mod base64;
pub mod characters;
pub mod codec;
pub mod duration;
pub mod environment;
pub mod payload;
pub mod protobuf;
pub(crate) mod resp;
pub mod stamp;
pub mod suggest;
pub(crate) mod text_file;
pub mod version;
pub mod watched_files;
