//! The client library against mock servers and real nodes.

mod calls;
mod changes;
mod owned;
mod slow_links;
