//! The documents against the program, and the layering of the sources.

mod client_paths;
mod commands;
mod config;
mod limits;
mod manual;
mod page_policy;
mod tidy;
mod unsafe_code;
