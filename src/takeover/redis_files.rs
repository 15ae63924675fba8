//! Where a Redis with this node's settings keeps its data.

use crate::config::{Config, Tuning};
use std::path::PathBuf;

/// Each field is Redis's setting of that name.
pub(crate) struct RedisFiles {
    pub dir: PathBuf,
    pub dbfilename: String,
    pub appendonly: bool,
    pub appendfilename: String,
    pub appenddirname: String,
    pub aof_load_truncated: bool,
}

impl RedisFiles {
    pub fn of(config: &Config, _tuning: &Tuning) -> Self {
        RedisFiles {
            dir: config.data_dir.clone(),
            dbfilename: "dump.rdb".to_owned(),
            appendonly: false,
            appendfilename: "appendonly.aof".to_owned(),
            appenddirname: "appendonlydir".to_owned(),
            aof_load_truncated: true,
        }
    }

    pub fn snapshot(&self) -> PathBuf {
        self.dir.join(&self.dbfilename)
    }

    pub fn append_only_dir(&self) -> PathBuf {
        self.dir.join(&self.appenddirname)
    }

    /// The single file of Redis 6.2 and older, which later versions still load.
    pub fn append_only_file(&self) -> PathBuf {
        self.dir.join(&self.appendfilename)
    }
}
