//! The opcodes of log entries and of reads, and what follows from an opcode alone.
//!
//! A released number never changes. No match in the codecs has a wildcard arm, so the compiler lists
//! every place that must know about a new opcode. `wire-protocol.md` describes the fields of each.

use crate::{
    COLLECTIONS_LEVEL, EntryKind, FIRST_LEVEL, FeatureLevel, LARGE_LEVEL, LEVEL_8, LEVEL_9,
    LEVEL_10, LEVEL_11, LEVEL_12, LEVEL_13, USERS_LEVEL,
};

/// Defines an enum of opcodes together with its decoder, so that each number is written once.
macro_rules! opcodes {
    ($(#[$doc:meta])* $name:ident { $($(#[$note:meta])* $variant:ident = $byte:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub enum $name {
            $($(#[$note])* $variant = $byte,)*
        }

        impl $name {
            #[inline]
            pub(crate) const fn from_byte(byte: u8) -> Option<Self> {
                match byte {
                    $($byte => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

opcodes! {
    /// The low six bits of a command's first byte, or the first byte of a transaction's write step.
    Opcode {
        OpenSession = 0,
        Put = 1,
        Delete = 2,
        CompareAndSet = 3,
        Increment = 4,
        Set = 5,
        Remove = 6,
        PutMany = 7,
        DeleteMany = 8,
        Append = 9,
        TimedSet = 10,
        Expire = 11,
        RemoveExpired = 12,
        Transaction = 13,
        Flush = 14,
        SetUser = 15,
        DeleteUsers = 16,
        GrantLease = 17,
        EndLeases = 18,
        EtcdTxn = 19,
        Compact = 20,
        /// A transaction that carries a script's reply.
        Script = 21,
        ChangeAuth = 22,
        /// A command of Redis, or an older operation in one of its databases.
        Redis = 23,
        /// `Transaction` and `Script`, if a step needs the same level as `Redis`.
        RedisTransaction = 24,
        RedisScript = 25,
        /// Removes one key, or its fields, if they are due.
        RemoveDue = 26,
        /// `RedisTransaction` and `RedisScript`, if a step has a higher level of its own. So only these
        /// have to be decoded to learn their level.
        LeveledTransaction = 27,
        LeveledScript = 28,
        /// Corrects the log's time.
        ShiftTime = 55,
        /// Moves a guessed time forward, and says how doubtful it still is.
        ShiftGuess = 59,
        /// Changes which queues are protected.
        ProtectQueues = 38,
        /// Confirms or returns the elements that pops from those have taken.
        SettleHolds = 39,
        /// Loads or removes libraries of Redis's functions.
        ChangeFunctions = 40,
        /// Removes keys of a cache, unless they have changed.
        Evict = 41,
        /// A step of a restore or an import.
        Load = 43,
        /// Puts back what a blocking pop has taken for a client that cannot get it.
        ReturnPop = 44,
        /// Returns holds whose clients have met a full store.
        ReleaseHolds = 45,
        /// Puts parked elements back into their queues.
        Unpark = 46,
        /// Confirms or returns what pops for waiting clients have taken.
        SettleDeliveries = 56,
        /// Claims such pops before their replies are sent, or revokes those that nobody has claimed.
        DecideDeliveries = 53,
        /// Creates or drops a search index.
        ChangeIndex = 57,
        /// Changes settings of the cluster.
        Configure = 58,
    }
}

opcodes! {
    /// The first byte of a read and of its result. Reads never enter the log on their own, so they are
    /// numbered separately.
    ReadOpcode {
        Values = 0,
        Lengths = 1,
        Range = 2,
        RandomKey = 3,
        Expiry = 4,
        Versions = 5,
        Digest = 6,
        /// Only in results, like `Leases` and `Renewed`.
        Lease = 7,
        Leases = 8,
        Stat = 9,
        Renewed = 10,
        Etcd = 11,
        /// Only in reads. Its result is that of the older read in it, or a reply like that of `Etcd`.
        Redis = 12,
    }
}

/// A flag beside the opcode in a command's first byte: a session and a sequence number follow.
pub(crate) const OF_SESSION: u8 = 0x40;
/// Another flag: the command attaches a key to a lease, which needs [`USERS_LEVEL`].
pub(crate) const NAMES_LEASE: u8 = 0x80;

/// Which variant of [`crate::Command`] an opcode decodes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    OpenSession,
    Write,
    /// A write whose fields follow the leader's timestamp.
    TimedWrite,
    Users,
    Lease,
    EtcdTxn,
    Compact,
    /// No variant: it has a type of its own.
    Other(EntryKind),
}

/// What a node needs to know about a command before it decodes it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traits {
    pub family: Family,
    /// The oldest feature level whose nodes can apply it.
    pub level: FeatureLevel,
    pub keys: Keys,
    pub cost: Cost,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keys {
    /// Exactly one key, which is the first field.
    One,
    /// No key, or any number of keys.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cost {
    /// The length of the command tells what it costs to apply.
    ByLength,
    /// The cost depends on the state, so the leader estimates it first ([`crate::Command::needs`]).
    ByState,
}

/// By a command's first byte, with or without its flags. A write is asked about a dozen times.
static TRAITS: [Option<Traits>; 256] = {
    let (mut all, mut byte) = ([None; 256], 0);
    while byte < all.len() {
        if let Some(opcode) = Opcode::from_byte(byte as u8 & !(OF_SESSION | NAMES_LEASE)) {
            all[byte] = Some(opcode.declared_traits());
        }
        byte += 1;
    }
    all
};

impl Traits {
    #[inline]
    pub fn of(command: &[u8]) -> Option<Self> {
        TRAITS[usize::from(*command.first()?)]
    }
}

impl Opcode {
    /// The opcode of an encoded command, without its flags.
    #[inline]
    pub fn of(command: &[u8]) -> Option<Self> {
        Opcode::from_byte(command.first()? & !(OF_SESSION | NAMES_LEASE))
    }

    /// The oldest feature level whose nodes can apply it.
    pub fn level(self) -> FeatureLevel {
        self.traits().level
    }

    #[inline]
    pub(crate) const fn traits(self) -> Traits {
        TRAITS[self as usize].expect("the table has every opcode")
    }

    const fn declared_traits(self) -> Traits {
        use Cost::{ByLength, ByState};
        use EntryKind::{Eviction, Functions, Index, Load, Queues, RemoveDue, Settings, TimeShift};
        use Keys::{One, Other};
        let (family, level, keys, cost) = match self {
            Opcode::OpenSession => (Family::OpenSession, FIRST_LEVEL, Other, ByLength),
            Opcode::Put => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::Delete => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::CompareAndSet => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::Increment => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::Set => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::Remove => (Family::Write, FIRST_LEVEL, One, ByLength),
            Opcode::PutMany => (Family::Write, FIRST_LEVEL, Other, ByLength),
            Opcode::DeleteMany => (Family::Write, FIRST_LEVEL, Other, ByLength),
            Opcode::Append => (Family::Write, FIRST_LEVEL, One, ByState),
            Opcode::TimedSet => (Family::TimedWrite, FIRST_LEVEL, One, ByLength),
            Opcode::Expire => (Family::TimedWrite, FIRST_LEVEL, One, ByLength),
            Opcode::RemoveExpired => (Family::TimedWrite, FIRST_LEVEL, Other, ByLength),
            Opcode::Transaction => (Family::TimedWrite, FIRST_LEVEL, Other, ByState),
            Opcode::Flush => (Family::Write, FIRST_LEVEL, Other, ByLength),
            Opcode::SetUser => (Family::Users, USERS_LEVEL, Other, ByLength),
            Opcode::DeleteUsers => (Family::Users, USERS_LEVEL, Other, ByLength),
            Opcode::GrantLease => (Family::Lease, USERS_LEVEL, Other, ByLength),
            Opcode::EndLeases => (Family::Lease, USERS_LEVEL, Other, ByLength),
            Opcode::EtcdTxn => (Family::EtcdTxn, USERS_LEVEL, Other, ByState),
            Opcode::Compact => (Family::Compact, USERS_LEVEL, Other, ByLength),
            Opcode::Script => (Family::TimedWrite, USERS_LEVEL, Other, ByState),
            Opcode::ChangeAuth => (Family::Users, USERS_LEVEL, Other, ByLength),
            Opcode::Redis => (Family::TimedWrite, COLLECTIONS_LEVEL, Other, ByState),
            Opcode::RedisTransaction => (Family::TimedWrite, COLLECTIONS_LEVEL, Other, ByState),
            Opcode::RedisScript => (Family::TimedWrite, COLLECTIONS_LEVEL, Other, ByState),
            Opcode::RemoveDue => (Family::Other(RemoveDue), LEVEL_8, Other, ByLength),
            Opcode::ShiftTime => (Family::Other(TimeShift), LEVEL_10, Other, ByLength),
            Opcode::ShiftGuess => (Family::Other(TimeShift), LEVEL_11, Other, ByLength),
            Opcode::LeveledTransaction => (Family::TimedWrite, LEVEL_8, Other, ByState),
            Opcode::LeveledScript => (Family::TimedWrite, LEVEL_8, Other, ByState),
            Opcode::ProtectQueues => (Family::Other(Queues), LEVEL_8, Other, ByLength),
            Opcode::SettleHolds => (Family::Other(Queues), LEVEL_8, Other, ByLength),
            Opcode::ReturnPop | Opcode::ReleaseHolds | Opcode::Unpark => {
                (Family::Other(Queues), LEVEL_9, Other, ByLength)
            }
            Opcode::SettleDeliveries => (Family::Other(Queues), LEVEL_10, Other, ByLength),
            Opcode::DecideDeliveries => (Family::Other(Queues), LEVEL_13, Other, ByLength),
            Opcode::ChangeFunctions => (Family::Other(Functions), LEVEL_8, Other, ByLength),
            Opcode::ChangeIndex => (Family::Other(Index), LEVEL_12, Other, ByLength),
            Opcode::Configure => (Family::Other(Settings), LEVEL_10, Other, ByLength),
            Opcode::Evict => (Family::Other(Eviction), LEVEL_8, Other, ByLength),
            Opcode::Load => (Family::Other(Load), LARGE_LEVEL, Other, ByLength),
        };
        Traits { family, level, keys, cost }
    }
}
