//! Redis's client libraries against real clusters.

mod commands;
mod languages;
mod python;
mod scripts;
