//! The paths and types of `raftkv::client`, which the manual promises, keep compiling. All other modules
//! may change.

#![allow(dead_code, unused_imports, unreachable_patterns, deprecated, clippy::all)]

fn any<T>() -> T {
    unreachable!("this program is only compiled")
}

#[rustfmt::skip]
fn all() {
    use raftkv::client as _;
    { use raftkv::client::BackupSource as T; match any::<T>() { T { server: _, cluster_id: _, index: _, term: _, bytes: _ } => {} } let _ =
        (); }
    { use raftkv::client::Blobs as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::count, T::bytes, T::iter, T::pairs, ); }
    { use raftkv::client::Candidate as T; match any::<T>() { T { key: _, token: _ } => {} } let _ = (); }
    { use raftkv::client::Change as T; match any::<T>() { T::NoLeader { servers: _ } | T::Leader { leader: _, server: _ } => {} } let _ =
        (); }
    { use raftkv::client::Client as T; match any::<T>() { T { .. } => {} } let _ = (T::begin_backup, T::backup_piece, T::grant_lease,
        T::grant_lease_as, T::keep_lease, T::keep_leases, T::lease, T::leases, T::end_lease, T::candidates, T::versions, T::owned,
        T::set_user, T::set_role, T::leader_status, T::status, T::place, T::new, T::leader, T::counts, T::get, T::put, T::delete,
        T::compare_and_set, T::increment, T::digest, T::range, T::put_until, T::expire, T::expiry, T::put_many, T::remove_all, T::member, );
        }
    { use raftkv::client::ClientConfig as T; match any::<T>() { T { servers: _, connect_timeout: _, request_timeout: _, tell_after: _,
        total_timeout: _, resolver: _, tls: _, name: _, user: _, seed: _ } => {} } let _ = (); }
    { use raftkv::client::ClientError as T; match any::<T>() { T::NotDone { why: _, servers: _ } | T::OutcomeUnknown { why: _, servers: _ }
        => {} } let _ = (T::why, T::servers, ); }
    { use raftkv::client::Counts as T; match any::<T>() { T { redirects: _, timeouts: _, connections_lost: _, refusals: _ } => {} } let _ =
        (); }
    { use raftkv::client::Digest as T; match any::<T>() { T { digest: _, keys: _, index: _, leader: _ } => {} } let _ = (); }
    { use raftkv::client::ErrorCause as T; match any::<T>() { T::TimedOut { 0: _ } | T::Interrupted {  } | T::Refused { 0: _ } | T::Rejected
        { 0: _ } | T::Compacted { 0: _ } | T::NotRepeated {  } | T::SessionLost {  } | T::SessionsCrowded {  } | T::Nonsense { 0: _ } => {}
        } let _ = (); }
    { use raftkv::client::EtcdError as T; match any::<T>() { T::KeyNotProvided {  } | T::DuplicateKey {  } | T::TooManyOps {  } |
        T::ValueProvided {  } | T::LeaseProvided {  } | T::KeyNotFound {  } | T::LeaseNotFound {  } | T::Compacted {  } | T::FutureRevision
        {  } | T::InvalidSortOption {  } | T::TooLarge {  } | T::Malformed {  } | T::LeaseIsFull {  } | T::NoVersions {  } => {} } let _ =
        (T::ALL, ); }
    use raftkv::client::EtcdResult as _;
    { use raftkv::client::Expiry as T; match any::<T>() { T::Never {  } | T::Keep {  } | T::After { 0: _ } | T::At { 0: _ } | T::Lease { 0:
        _ } => {} } let _ = (); }
    use raftkv::client::FeatureLevel as _;
    { use raftkv::client::Found as T; match any::<T>() { T::Values { 0: _ } | T::Lengths { 0: _ } | T::Keys { items: _, next: _ } |
        T::Expiry { stay: _, now: _ } | T::Versions { 0: _ } | T::Digest { digest: _, keys: _ } | T::Lease { 0: _ } | T::Leases { 0: _ } |
        T::Renewed { 0: _ } | T::Stat { 0: _ } | T::Etcd { 0: _ } => {} } let _ = (T::encode, T::read, ); }
    { use raftkv::client::FoundLease as T; match any::<T>() { T { ttl_ms: _, left_ms: _, keys: _ } => {} } let _ = (); }
    use raftkv::client::Index as _;
    { use raftkv::client::Key as T; match any::<T>() { T { .. } => {} } let _ = (T::share, ); }
    { use raftkv::client::KeyChange as T; match any::<T>() { T::Set { key: _, value: _ } | T::Deleted { key: _ } | T::Flushed {  } => {} }
        let _ = (T::cost_bytes, T::view, ); }
    { use raftkv::client::KeyStat as T; match any::<T>() { T { create_revision: _, mod_revision: _, version: _, stay: _, value_bytes: _ } =>
        {} } let _ = (); }
    { use raftkv::client::LeaderChange as T; match any::<T>() { T::NoLeader { servers: _ } | T::Leader { leader: _, server: _ } => {} } let
        _ = (); }
    use raftkv::client::LeaseId as _;
    { use raftkv::client::Lifetime as T; match any::<T>() { T { stay: _, now: _ } => {} } let _ = (T::expires_at, ); }
    { use raftkv::client::Lock as T; match any::<T>() { T { .. } => {} } let _ = (T::token, T::key, T::safe_until, T::release, ); }
    { use raftkv::client::LockError as T; match any::<T>() { T::NotInTime {  } | T::Interrupted {  } | T::Lost {  } | T::Client { 0: _ } =>
        {} } let _ = (); }
    { use raftkv::client::LockRequest as T; match any::<T>() { T { name: _, value: _, ttl: _, wait: _ } => {} } let _ = (); }
    { use raftkv::client::MemberChanged as T; match any::<T>() { T { index: _, leader: _ } => {} } let _ = (); }
    { use raftkv::client::MemberRequest as T; match any::<T>() { T::Add { name: _ } | T::Promote { name: _ } | T::Remove { name: _ } |
        T::Level { level: _ } | T::Transfer { to: _ } => {} } let _ = (); }
    use raftkv::client::NodeId as _;
    { use raftkv::client::Outcome as T; match any::<T>() { T::Put {  } | T::Deleted { 0: _ } | T::Swapped { 0: _ } | T::Counter { 0: _ } |
        T::Changed { done: _, old: _ } | T::SessionOpened { session: _ } | T::Transaction { 0: _ } | T::Etcd { 0: _ } | T::Refused { 0: _ }
        => {} } let _ = (T::encode, T::decode, ); }
    { use raftkv::client::Page as T; match any::<T>() { T { pairs: _, next: _, index: _, leader: _ } => {} } let _ = (); }
    { use raftkv::client::Pem as T; match any::<T>() { T { ca: _, own: _ } => {} } let _ = (); }
    { use raftkv::client::Place as T; match any::<T>() { T { index: _, cluster: _ } => {} } let _ = (); }
    { use raftkv::client::Range as T; match any::<T>() { T { start: _, end: _, reverse: _, pattern: _, with_values: _, keys_max: _, partial:
        _ } => {} } let _ = (); }
    { use raftkv::client::Read as T; match any::<T>() { T { value: _, index: _, leader: _ } => {} } let _ = (); }
    { use raftkv::client::Refusal as T; match any::<T>() { T::NotAnInteger {  } | T::Overflow {  } | T::UnknownSession {  } |
        T::StaleSequence {  } | T::TooLong {  } | T::AnswerForgotten {  } | T::TransactionTooLarge {  } | T::User { 0: _ } | T::LeaseExists
        {  } | T::UnknownLease {  } | T::TooManyLeases {  } | T::LeaseIsFull {  } => {} } let _ = (); }
    { use raftkv::client::ResolverConfig as T; match any::<T>() { T { resolv_conf: _, hosts: _ } => {} } let _ = (); }
    { use raftkv::client::ServerPlace as T; match any::<T>() { T { name: _, incarnation: _, standing: _ } => {} } let _ = (); }
    { use raftkv::client::ServerReason as T; match any::<T>() { T { server: _, reason: _ } => {} } let _ = (); }
    { use raftkv::client::Standing as T; match any::<T>() { T::Empty {  } | T::Contacted {  } | T::Lost {  } | T::Member { cluster_id: _ }
        => {} } let _ = (); }
    { use raftkv::client::Stay as T; match any::<T>() { T { .. } => {} } let _ = (T::FOREVER, T::until, T::with_lease, T::from_number,
        T::number, T::expires_at, T::lease, ); }
    { use raftkv::client::StepOutcome as T; match any::<T>() { T::Written { 0: _ } | T::Found { 0: _ } => {} } let _ = (); }
    { use raftkv::client::StreamEvent as T; match any::<T>() { T::Begun { server: _, from: _, cluster: _ } | T::Changes { index: _, changes:
        _ } | T::Progress { index: _ } | T::Lost { server: _, reason: _ } => {} } let _ = (); }
    use raftkv::client::Term as _;
    { use raftkv::client::TlsCredentials as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::judge_own, T::expires_at, ); }
    { use raftkv::client::UserError as T; match any::<T>() { T::KeysAfterAll {  } | T::ChannelsAfterAll {  } | T::UnknownPassword {  } |
        T::TooLong {  } | T::TooMany {  } | T::UnknownUser {  } | T::UserExists {  } | T::UnknownRole {  } | T::RoleExists {  } |
        T::RoleNotGranted {  } | T::PermissionNotGranted {  } | T::NoRoot {  } | T::NoRootRole {  } | T::Needed {  } => {} } let _ = (); }
    use raftkv::client::UserPassword as _;
    { use raftkv::client::UserRole as T; match any::<T>() { T { .. } => {} } let _ = (T::as_bytes, T::permissions, ); }
    { use raftkv::client::Value as T; match any::<T>() { T { .. } => {} } let _ = (T::len, T::is_empty, ); }
    { use raftkv::client::Why as T; match any::<T>() { T::TimedOut { 0: _ } | T::Interrupted {  } | T::Refused { 0: _ } | T::Rejected { 0: _
        } | T::Compacted { 0: _ } | T::NotRepeated {  } | T::SessionLost {  } | T::SessionsCrowded {  } | T::Nonsense { 0: _ } => {} } let _
        = (); }
    { use raftkv::client::Written as T; match any::<T>() { T { outcome: _, index: _, leader: _ } => {} } let _ = (); }
    use raftkv::client::joined as _;
    use raftkv::client::owned as _;
    { use raftkv::client::owned::Change as T; match any::<T>() { T::Set { key: _, value: _ } | T::Deleted { key: _ } | T::Flushed {  } | _
        => {} } let _ = (); }
    { use raftkv::client::owned::Committed as T; match any::<T<()>>() { T { value: _, index: _, .. } => {} } let _ = (); }
    { use raftkv::client::owned::Lease as T; match any::<T>() { T { ttl: _, left: _, keys: _, .. } => {} } let _ = (); }
    { use raftkv::client::owned::OwnedCalls as T; match any::<T>() { T { .. } => {} } let _ = (T::get, T::range, T::put, T::put_until,
        T::put_many, T::delete, T::compare_and_set, T::expire, T::increment, T::remove_all, T::lease, ); }
    use raftkv::client::parse_address as _;
}
