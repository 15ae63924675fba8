//! The programs that people run: `cltraft` and `run.sh`.

mod archive;
mod archive_life;
mod backup;
mod backup_of_collections;
mod bench;
mod buckets;
mod cltraft;
mod disabled_commands;
mod examples;
mod first_lines;
mod first_minutes;
mod locks;
mod moving;
mod port;
mod rdb_transfers;
mod redis_settings;
mod refusals;
mod restore_beside_clients;
mod rewind;
mod run_sh;
mod single_node;
mod small_disks;
mod takeover;
mod undo;
mod users;
mod verify;
