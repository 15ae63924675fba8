//! Where a Redis with this node's settings keeps its data.

use raftkv_config::Config;
use std::path::PathBuf;

/// Each field is Redis's setting of that name.
pub struct RedisFiles {
    pub dir: PathBuf,
    pub dbfilename: String,
    pub appendonly: bool,
    pub appendfilename: String,
    pub appenddirname: String,
    pub aof_load_truncated: bool,
}

impl RedisFiles {
    pub fn of(config: &Config) -> Self {
        let given = |name| config.redis.settings.iter().find(|it| it.0 == name).map(|it| &it.1[..]);
        let text = |name, default| given(name).filter(|it| !it.is_empty()).unwrap_or(default);
        RedisFiles {
            dir: given("dir").map_or(config.data_dir.clone(), PathBuf::from),
            dbfilename: text("dbfilename", "dump.rdb").to_owned(),
            appendonly: text("appendonly", "no").eq_ignore_ascii_case("yes"),
            appendfilename: text("appendfilename", "appendonly.aof").to_owned(),
            appenddirname: text("appenddirname", "appendonlydir").to_owned(),
            aof_load_truncated: text("aof-load-truncated", "yes").eq_ignore_ascii_case("yes"),
        }
    }

    pub fn snapshot(&self) -> PathBuf {
        self.dir.join(&self.dbfilename)
    }

    pub fn append_only_dir(&self) -> PathBuf {
        self.dir.join(&self.appenddirname)
    }

    /// A file in that directory, such as `manifest`.
    pub fn part(&self, ending: &str) -> PathBuf {
        self.append_only_dir().join(format!("{}.{ending}", self.appendfilename))
    }

    pub fn any_existing(&self) -> Option<PathBuf> {
        let paths = [self.snapshot(), self.append_only_dir(), self.append_only_file()];
        paths.into_iter().find(|path| path.symlink_metadata().is_ok())
    }

    pub fn manifest(&self) -> PathBuf {
        self.part("manifest")
    }

    /// The only one in the files of a node.
    pub fn increment(&self) -> PathBuf {
        self.part("1.incr.aof")
    }

    pub fn journal(&self) -> PathBuf {
        self.part("raftkv")
    }

    /// The file at which Redis begins to load with `appendonly yes`.
    pub fn append_only_entry(&self) -> PathBuf {
        let (single, manifest) = (self.append_only_file(), self.manifest());
        if single.is_file() && !manifest.exists() { single } else { manifest }
    }

    /// The single file of Redis 6.2 and older, which later versions still load.
    pub fn append_only_file(&self) -> PathBuf {
        self.dir.join(&self.appendfilename)
    }
}
