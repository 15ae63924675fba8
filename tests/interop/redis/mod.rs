//! Redis's client libraries against real clusters.

mod languages;
mod python;
mod scripts;
