//! Kubernetes' own programs, with raftkv as their store.

mod api_server;
