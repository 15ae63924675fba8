//! The write-ahead log from outside: what it keeps, cuts off and refuses. It never returns anything that
//! was not written.

#[path = "../../../tests/support"]
mod support {
    pub mod mem_disk;
    pub mod wal_model;
}

mod behaviour;
mod closing;
mod crash;
mod damage;
mod entries;
mod folder;
mod format;
mod full_disk;
mod history;
mod leaving;
mod marker;
mod newest;
mod places;
mod real_disk;
mod snapshot_files;
mod snapshots;
mod spares;
mod tail;
