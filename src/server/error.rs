//! Why a server ended although nobody asked it to.

use raftkv_replica::ReplicaError;
use raftkv_wal::WalError;
use std::{fmt, io};

#[derive(Debug)]
pub enum ServerError {
    /// The limit of open files is too low for a node, Redis's files cannot be taken over or saved, or
    /// a single node lacks a part of its data.
    Files(String),
    /// `--memory-limit` leaves no room for data.
    Memory(String),
    Listen(io::Error),
    /// The files with the cluster's secret or the node's certificate cannot be used, or nobody has
    /// chosen what becomes of an open cluster.
    Credentials(String),
    /// The file of `--audit` cannot be written.
    Audit(io::Error),
    Poll(io::Error),
    Wal(WalError),
    Replica(ReplicaError),
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServerError::Files(what)
            | ServerError::Memory(what)
            | ServerError::Credentials(what) => {
                write!(f, "{what}")
            }
            ServerError::Audit(error) => write!(f, "--audit: {error}"),
            ServerError::Listen(error) => write!(f, "{error}"),
            ServerError::Poll(error) => write!(f, "waiting for events failed: {error}"),
            ServerError::Wal(error) => write!(f, "{error}"),
            ServerError::Replica(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for ServerError {}
