//! The command line of `cltraft`. Pure.
//!
//! [`table`] describes all commands and options once. `spec` turns its rows into clap's types, from
//! which clap parses the arguments and writes the help, the completions and the manual pages. [`args`]
//! checks the parsed values and builds the command.

pub mod args;
pub mod backups;
pub mod completion;
pub(crate) mod demo;
pub mod help;
pub(crate) mod import;
pub mod locks;
pub mod login;
pub mod man;
pub mod plans;
pub mod servers;
mod source_url;
mod spec;
pub mod suggest;
pub mod table;
mod times;
pub mod tls;
mod typed;
pub(crate) mod undo;
pub mod units;
mod url;
pub(crate) mod users;
