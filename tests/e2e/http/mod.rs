//! HTTP at real nodes: health checks, metrics and the page.

mod endpoints;
mod metrics;
mod page;
