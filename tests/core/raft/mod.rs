//! The consensus core: the rules of the paper, their extensions, scripted examples and random walks.

mod extensions;
mod golden;
mod paper;
mod random;
