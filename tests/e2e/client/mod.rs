//! The client library against mock servers.

mod calls;
mod changes;
