//! Small pieces that several subsystems share: encodings, units, and files that people edit. None of
//! them has state of its own or uses a module but `host`.

pub mod base64;
pub mod characters;
pub mod codec;
pub mod duration;
pub mod environment;
pub mod json;
pub(crate) mod private_files;
pub mod process_title;
pub mod protobuf;
pub(crate) mod resp;
pub(crate) mod sorting;
pub mod stamp;
pub mod suggest;
pub(crate) mod text_file;
pub(crate) mod vec_map;
pub mod watched_files;
