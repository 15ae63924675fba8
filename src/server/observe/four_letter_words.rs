//! The four-letter words that ZooKeeper's tools send.

use super::View;
use super::info::fields;
use raftkv_protocol::redis::FourLetterWord;

impl View<'_> {
    pub fn word(&self, word: FourLetterWord) -> String {
        match word {
            FourLetterWord::Ruok => "imok".to_string(),
            FourLetterWord::Isro => match self.node.raft().leader() {
                Some(_) => "rw".to_string(),
                None => "ro".to_string(),
            },
            FourLetterWord::Srvr => self.srvr(),
            FourLetterWord::Mntr => self.mntr(),
            FourLetterWord::Conf => self.conf(),
        }
    }

    fn srvr(&self) -> String {
        let node = self.node;
        format!(
            "raftkv version: {}\nReceived: {}\nConnections: {}\nOutstanding: {}\nZxid: 0x{:x}\n\
             Mode: {}\nNode count: {}\n",
            env!("CARGO_PKG_VERSION"),
            self.handlers.counts.requests,
            self.net.connections(),
            node.requests_pending(),
            node.machine().applied(),
            node.raft().role().name(),
            node.machine().store().total_keys(),
        )
    }

    /// ZooKeeper's names for what it has too, then every field of `INFO`.
    fn mntr(&self) -> String {
        let node = self.node;
        let store = node.machine().store();
        let mut fields = fields(&[
            ("zk_version", &env!("CARGO_PKG_VERSION")),
            ("zk_server_state", &node.raft().role().name()),
            ("zk_packets_received", &self.handlers.counts.requests),
            ("zk_num_alive_connections", &self.net.connections()),
            ("zk_outstanding_requests", &node.requests_pending()),
            ("zk_znode_count", &store.total_keys()),
            ("zk_approximate_data_size", &store.total_bytes()),
        ]);
        fields.extend(self.sections().into_iter().flat_map(|(_, fields)| fields));
        fields.iter().map(|(name, value)| format!("{name}\t{value}\n")).collect()
    }

    /// The first four names are ZooKeeper's.
    fn conf(&self) -> String {
        let config = self.config;
        let cluster_id = self.node.raft().membership().cluster_id;
        let fields = fields(&[
            ("clientPort", &self.net.local_addr().port()),
            ("dataDir", &config.data_dir.display()),
            ("maxClientCnxns", &config.connections_max),
            ("serverId", &config.number),
            ("name", &config.name),
            ("cluster", &config.cluster),
            ("clusterId", &format!("{cluster_id:016x}")),
            ("heartbeatMillis", &config.heartbeat.as_millis()),
            ("electionMillis", &config.election.as_millis()),
        ]);
        fields.iter().map(|(name, value)| format!("{name}={value}\n")).collect()
    }
}
