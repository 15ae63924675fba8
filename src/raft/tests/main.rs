//! The consensus core: the rules of the paper, their extensions, scripted examples and random walks.

#[path = "../../../tests/support"]
mod support {
    pub mod common;
}

mod extensions;
mod golden;
mod paper;
mod random;
