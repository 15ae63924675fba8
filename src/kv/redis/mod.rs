//! Redis's commands as the state machine executes them.

pub(crate) mod args;
