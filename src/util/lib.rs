//! Small pieces that several crates share: encodings, units, and sizes. None has state or does I/O.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod allocation;
pub mod base64;
pub mod characters;
pub mod codec;
pub mod cpu;
pub mod duration;
pub mod earth;
pub mod half_floats;
pub mod json;
pub mod protobuf;
pub mod resp;
pub mod sorting;
pub mod suggest;
pub mod vec_map;
