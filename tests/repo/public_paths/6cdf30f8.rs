//! Every public path of a release. tools/public_paths.py has written this file; it never changes.

#![allow(dead_code, unused_imports, unreachable_patterns, deprecated, clippy::all)]

fn any<T>() -> T {
    unreachable!("this program is only compiled")
}

#[rustfmt::skip]
fn all() {
    use raftkv::address as _;
    use raftkv::address::parse_address as _;
    use raftkv::base64 as _;
    use raftkv::base64::decode as _;
    use raftkv::base64::encode as _;
    use raftkv::characters as _;
    use raftkv::characters::is_harmful as _;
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
    use raftkv::cltraft as _;
    { use raftkv::cltraft::Exit as T; match any::<T>() { T::Done {  } | T::No {  } | T::Usage {  } | T::NotDone {  } | T::OutcomeUnknown {
        } => {} } let _ = (); }
    use raftkv::cltraft::args as _;
    { use raftkv::cltraft::args::Args as T; match any::<T>() { T { servers: _, tls: _, timeout: _, lang: _, output: _, user: _, command: _ }
        => {} } let _ = (); }
    { use raftkv::cltraft::args::CliCommand as T; match any::<T>() { T::MainJob { interval: _, count: _, prefix: _, listen: _ } | T::Scan {
        0: _ } | T::Bench { 0: _ } | T::Verify { 0: _ } | T::Backup { 0: _ } | T::Restore { file: _, to: _ } | T::Check { file: _ } | T::Get
        { key: _, raw: _ } | T::Put { key: _, value: _, expiry: _ } | T::Lock { 0: _ } | T::Elect { 0: _ } | T::Observe { name: _ } |
        T::Lease { 0: _ } | T::Ttl { key: _ } | T::Expire { key: _, ttl: _ } | T::Delete { key: _ } | T::CompareAndSet { key: _, expected:
        _, value: _ } | T::Increment { key: _, delta: _ } | T::Status {  } | T::Why {  } | T::Changes { prefix: _, from: _ } | T::Digest {
        } | T::LabelLeader {  } | T::MemberList {  } | T::Member { 0: _ } | T::Certs { 0: _ } | T::Help { 0: _ } | T::Completion { 0: _ } |
        T::Man {  } | T::Version {  } => {} } let _ = (T::changes_something, ); }
    use raftkv::cltraft::args::DEMO_PREFIX as _;
    { use raftkv::cltraft::args::Input as T; match any::<T>() { T::Literal { 0: _ } | T::Stdin {  } => {} } let _ = (); }
    { use raftkv::cltraft::args::Output as T; match any::<T>() { T::Table {  } | T::Json {  } => {} } let _ = (); }
    use raftkv::cltraft::args::check as _;
    use raftkv::cltraft::args::expiry_after as _;
    use raftkv::cltraft::args::parse as _;
    use raftkv::cltraft::command_line as _;
    use raftkv::cltraft::command_line::args as _;
    { use raftkv::cltraft::command_line::args::Args as T; match any::<T>() { T { servers: _, tls: _, timeout: _, lang: _, output: _, user:
        _, command: _ } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::args::CliCommand as T; match any::<T>() { T::MainJob { interval: _, count: _, prefix: _, listen: _
        } | T::Scan { 0: _ } | T::Bench { 0: _ } | T::Verify { 0: _ } | T::Backup { 0: _ } | T::Restore { file: _, to: _ } | T::Check {
        file: _ } | T::Get { key: _, raw: _ } | T::Put { key: _, value: _, expiry: _ } | T::Lock { 0: _ } | T::Elect { 0: _ } | T::Observe {
        name: _ } | T::Lease { 0: _ } | T::Ttl { key: _ } | T::Expire { key: _, ttl: _ } | T::Delete { key: _ } | T::CompareAndSet { key: _,
        expected: _, value: _ } | T::Increment { key: _, delta: _ } | T::Status {  } | T::Why {  } | T::Changes { prefix: _, from: _ } |
        T::Digest {  } | T::LabelLeader {  } | T::MemberList {  } | T::Member { 0: _ } | T::Certs { 0: _ } | T::Help { 0: _ } |
        T::Completion { 0: _ } | T::Man {  } | T::Version {  } => {} } let _ = (T::changes_something, ); }
    use raftkv::cltraft::command_line::args::DEMO_PREFIX as _;
    { use raftkv::cltraft::command_line::args::Input as T; match any::<T>() { T::Literal { 0: _ } | T::Stdin {  } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::args::Output as T; match any::<T>() { T::Table {  } | T::Json {  } => {} } let _ = (); }
    use raftkv::cltraft::command_line::args::check as _;
    use raftkv::cltraft::command_line::args::expiry_after as _;
    use raftkv::cltraft::command_line::args::parse as _;
    use raftkv::cltraft::command_line::backups as _;
    { use raftkv::cltraft::command_line::backups::BackupTo as T; match any::<T>() { T::File { file: _, force: _ } | T::Folder { folder: _,
        keep: _ } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::backups::FileName as T; match any::<T>() { T::Standard {  } | T::Path { 0: _ } => {} } let _ = ();
        }
    { use raftkv::cltraft::command_line::backups::FirstFolder as T; match any::<T>() { T { data_dir: _, name: _, cluster: _, patience: _ }
        => {} } let _ = (); }
    { use raftkv::cltraft::command_line::backups::OldKeys as T; match any::<T>() { T::Refuse {  } | T::Merge {  } | T::Replace {  } => {} }
        let _ = (); }
    { use raftkv::cltraft::command_line::backups::RestoreTo as T; match any::<T>() { T::Cluster { 0: _ } | T::Folder { 0: _ } => {} } let _
        = (); }
    use raftkv::cltraft::command_line::completion as _;
    { use raftkv::cltraft::command_line::completion::Shell as T; match any::<T>() { T::Bash {  } | T::Zsh {  } | T::Fish {  } => {} } let _
        = (T::named, ); }
    use raftkv::cltraft::command_line::completion::script as _;
    use raftkv::cltraft::command_line::help as _;
    use raftkv::cltraft::command_line::help::of as _;
    use raftkv::cltraft::command_line::help::overview as _;
    use raftkv::cltraft::command_line::locks as _;
    { use raftkv::cltraft::command_line::locks::ElectPlan as T; match any::<T>() { T { name: _, value: _, ttl: _ } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::locks::LeaseCommand as T; match any::<T>() { T::Grant { ttl: _ } | T::KeepAlive { id: _ } |
        T::Revoke { id: _ } | T::Ttl { id: _ } | T::List {  } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::locks::LockPlan as T; match any::<T>() { T { name: _, ttl: _, wait: _, command: _ } => {} } let _ =
        (); }
    use raftkv::cltraft::command_line::login as _;
    { use raftkv::cltraft::command_line::login::CliUser as T; match any::<T>() { T { name: _, password: _ } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::login::PasswordFrom as T; match any::<T>() { T::Variable { 0: _ } | T::File { 0: _ } => {} } let _
        = (); }
    use raftkv::cltraft::command_line::man as _;
    use raftkv::cltraft::command_line::man::page as _;
    use raftkv::cltraft::command_line::plans as _;
    { use raftkv::cltraft::command_line::plans::BenchPlan as T; match any::<T>() { T { clients: _, pipeline: _, duration: _, warmup: _,
        value_bytes: _, keys: _, reads_percent: _, rate: _, seed: _ } => {} } let _ = (); }
    { use raftkv::cltraft::command_line::plans::Scan as T; match any::<T>() { T { prefix: _, start: _, end: _, limit: _, keys_only: _ } =>
        {} } let _ = (); }
    { use raftkv::cltraft::command_line::plans::VerifyPlan as T; match any::<T>() { T { clients: _, keys: _, duration: _, seed: _, prefix: _
        } => {} } let _ = (); }
    use raftkv::cltraft::command_line::servers as _;
    { use raftkv::cltraft::command_line::servers::Listen as T; match any::<T>() { T { address: _, is_asked_for: _ } => {} } let _ = (); }
    use raftkv::cltraft::command_line::servers::listen as _;
    use raftkv::cltraft::command_line::servers::servers as _;
    use raftkv::cltraft::command_line::suggest as _;
    use raftkv::cltraft::command_line::suggest::unknown_command as _;
    use raftkv::cltraft::command_line::suggest::unknown_option as _;
    use raftkv::cltraft::command_line::table as _;
    use raftkv::cltraft::command_line::table::BYTES as _;
    use raftkv::cltraft::command_line::table::CHAPTERS as _;
    use raftkv::cltraft::command_line::table::COMMANDS as _;
    use raftkv::cltraft::command_line::table::COMMON as _;
    { use raftkv::cltraft::command_line::table::CommandRow as T; match any::<T>() { T { name: _, synonyms: _, forms: _, options: _, about:
        _, examples: _ } => {} } let _ = (T::usage, T::written, T::has, ); }
    use raftkv::cltraft::command_line::table::DEMO_CLIENT as _;
    use raftkv::cltraft::command_line::table::FILE as _;
    use raftkv::cltraft::command_line::table::MAIN_JOB as _;
    { use raftkv::cltraft::command_line::table::OptionRow as T; match any::<T>() { T { name: _, value: _, help: _ } => {} } let _ =
        (T::written, T::choices, ); }
    use raftkv::cltraft::command_line::table::find as _;
    use raftkv::cltraft::command_line::table::options as _;
    use raftkv::cltraft::command_line::tls as _;
    { use raftkv::cltraft::command_line::tls::CertsPlan as T; match any::<T>() { T { folder: _, nodes: _, hosts: _, clients: _ } => {} } let
        _ = (); }
    { use raftkv::cltraft::command_line::tls::TlsFiles as T; match any::<T>() { T { ca: _, own: _ } => {} } let _ = (); }
    use raftkv::cltraft::command_line::units as _;
    use raftkv::cltraft::command_line::units::format_bytes as _;
    use raftkv::cltraft::command_line::units::format_seconds as _;
    use raftkv::cltraft::demo_client as _;
    { use raftkv::cltraft::demo_client::Job as T; match any::<T>() { T { interval: _, count: _, prefix: _, lang: _, answers_probes: _ } =>
        {} } let _ = (); }
    { use raftkv::cltraft::demo_client::JobEnd as T; match any::<T>() { T::Finished {  } | T::Stopped {  } | T::WrongValue {  } | T::GaveUp
        { 0: _ } | T::Output { 0: _ } => {} } let _ = (); }
    { use raftkv::cltraft::demo_client::JobRun as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::tally, T::until_the_end, ); }
    { use raftkv::cltraft::demo_client::JobTally as T; match any::<T>() { T { writes: _, reads: _, wrong: _ } => {} } let _ = (); }
    use raftkv::cltraft::demo_client::health as _;
    { use raftkv::cltraft::demo_client::health::Health as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::waits, T::wrote,
        T::outcome_unknown, T::read, T::verified, T::mismatch, T::counts, T::leader, T::stuck, T::stale, T::line, T::metrics, ); }
    use raftkv::cltraft::demo_client::lang as _;
    { use raftkv::cltraft::demo_client::lang::Lang as T; match any::<T>() { T::English {  } | T::Spanish {  } => {} } let _ = (T::parse,
        T::from_env, T::keys_are, T::write_operation, T::submitted, T::read_operation, T::correct_value, T::wrong_value, T::nothing, T::or,
        T::dropped, T::no_leader, T::leader_found, T::outcome_unknown, T::goes_on, T::all_there, T::listening, T::cannot_listen, T::summary,
        ); }
    use raftkv::cltraft::demo_client::ledger as _;
    { use raftkv::cltraft::demo_client::ledger::Ledger as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::keys, T::next_write,
        T::found, T::written, T::perhaps_written, T::check, T::known_keys, ); }
    { use raftkv::cltraft::demo_client::ledger::Mismatch as T; match any::<T>() { T { expected: _, read: _ } => {} } let _ = (); }
    use raftkv::cltraft::demo_client::probe as _;
    use raftkv::cltraft::demo_client::probe::start as _;
    use raftkv::cltraft::help as _;
    use raftkv::cltraft::help::of as _;
    use raftkv::cltraft::help::overview as _;
    use raftkv::cltraft::lang as _;
    { use raftkv::cltraft::lang::Lang as T; match any::<T>() { T::English {  } | T::Spanish {  } => {} } let _ = (T::parse, T::from_env,
        T::keys_are, T::write_operation, T::submitted, T::read_operation, T::correct_value, T::wrong_value, T::nothing, T::or, T::dropped,
        T::no_leader, T::leader_found, T::outcome_unknown, T::goes_on, T::all_there, T::listening, T::cannot_listen, T::summary, ); }
    use raftkv::cltraft::leader_label as _;
    use raftkv::cltraft::leader_label::keep as _;
    use raftkv::cltraft::leader_label::keep_over_http as _;
    use raftkv::cltraft::ledger as _;
    { use raftkv::cltraft::ledger::Ledger as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::keys, T::next_write, T::found,
        T::written, T::perhaps_written, T::check, T::known_keys, ); }
    { use raftkv::cltraft::ledger::Mismatch as T; match any::<T>() { T { expected: _, read: _ } => {} } let _ = (); }
    use raftkv::cltraft::main as _;
    use raftkv::cltraft::main_job as _;
    { use raftkv::cltraft::main_job::Job as T; match any::<T>() { T { interval: _, count: _, prefix: _, lang: _, answers_probes: _ } => {} }
        let _ = (); }
    { use raftkv::cltraft::main_job::JobEnd as T; match any::<T>() { T::Finished {  } | T::Stopped {  } | T::WrongValue {  } | T::GaveUp {
        0: _ } | T::Output { 0: _ } => {} } let _ = (); }
    { use raftkv::cltraft::main_job::JobRun as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::tally, T::until_the_end, ); }
    { use raftkv::cltraft::main_job::JobTally as T; match any::<T>() { T { writes: _, reads: _, wrong: _ } => {} } let _ = (); }
    use raftkv::cltraft::main_job::health as _;
    { use raftkv::cltraft::main_job::health::Health as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::waits, T::wrote,
        T::outcome_unknown, T::read, T::verified, T::mismatch, T::counts, T::leader, T::stuck, T::stale, T::line, T::metrics, ); }
    use raftkv::cltraft::main_job::lang as _;
    { use raftkv::cltraft::main_job::lang::Lang as T; match any::<T>() { T::English {  } | T::Spanish {  } => {} } let _ = (T::parse,
        T::from_env, T::keys_are, T::write_operation, T::submitted, T::read_operation, T::correct_value, T::wrong_value, T::nothing, T::or,
        T::dropped, T::no_leader, T::leader_found, T::outcome_unknown, T::goes_on, T::all_there, T::listening, T::cannot_listen, T::summary,
        ); }
    use raftkv::cltraft::main_job::ledger as _;
    { use raftkv::cltraft::main_job::ledger::Ledger as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::keys, T::next_write,
        T::found, T::written, T::perhaps_written, T::check, T::known_keys, ); }
    { use raftkv::cltraft::main_job::ledger::Mismatch as T; match any::<T>() { T { expected: _, read: _ } => {} } let _ = (); }
    use raftkv::cltraft::main_job::probe as _;
    use raftkv::cltraft::main_job::probe::start as _;
    use raftkv::cltraft::members as _;
    { use raftkv::cltraft::members::Listed as T; match any::<T>() { T { name: _, counts_as: _, incarnation: _, address: _ } => {} } let _ =
        (T::of, T::is_voter, T::is_member, T::has_incarnation, ); }
    use raftkv::cltraft::members::json as _;
    use raftkv::cltraft::members::own_name as _;
    use raftkv::cltraft::members::table as _;
    use raftkv::cltraft::servers as _;
    { use raftkv::cltraft::servers::Listen as T; match any::<T>() { T { address: _, is_asked_for: _ } => {} } let _ = (); }
    use raftkv::cltraft::servers::listen as _;
    use raftkv::cltraft::servers::servers as _;
    use raftkv::cltraft::status as _;
    { use raftkv::cltraft::status::Report as T; match any::<T>() { T { server: _, answer: _ } => {} } let _ = (); }
    { use raftkv::cltraft::status::ServerReport as T; match any::<T>() { T { server: _, answer: _ } => {} } let _ = (); }
    use raftkv::cltraft::status::coloured as _;
    use raftkv::cltraft::status::json as _;
    use raftkv::cltraft::status::notes as _;
    use raftkv::cltraft::status::table as _;
    use raftkv::cltraft::status::warnings as _;
    use raftkv::cltraft::suggest as _;
    use raftkv::cltraft::suggest::unknown_command as _;
    use raftkv::cltraft::suggest::unknown_option as _;
    use raftkv::cltraft::units as _;
    use raftkv::cltraft::units::format_bytes as _;
    use raftkv::cltraft::units::format_seconds as _;
    use raftkv::codec as _;
    { use raftkv::codec::Malformed as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    { use raftkv::codec::Reader as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::take, T::u8, T::u16, T::u32, T::u64, T::i64,
        T::bool, T::blob, T::text, T::rest, T::is_empty, T::finish, ); }
    use raftkv::codec::put_blob as _;
    use raftkv::codec::put_bool as _;
    use raftkv::codec::put_i64 as _;
    use raftkv::codec::put_list as _;
    use raftkv::codec::put_option as _;
    use raftkv::codec::put_sized as _;
    use raftkv::codec::put_u16 as _;
    use raftkv::codec::put_u32 as _;
    use raftkv::codec::put_u64 as _;
    use raftkv::codec::put_u8 as _;
    use raftkv::codec::read_list as _;
    use raftkv::config as _;
    { use raftkv::config::Config as T; match any::<T>() { T { name: _, number: _, cluster: _, cluster_secret_file: _,
        cluster_secret_optional: _, tls: _, local_admin: _, audit: _, audit_writes: _, listen: _, http: _, http_hosts: _, http_keys: _,
        advertise: _, members: _, auto_members: _, learner: _, data_dir: _, log_level: _, heartbeat: _, election: _, lease_reads: _,
        request_timeout: _, segment_bytes: _, snapshot_log_bytes: _, limits: _, store_bytes_max: _, history_bytes_max: _,
        long_history_bytes_max: _, history_time: _, notify_keyspace_events: _, memory_limit: _, append_bytes_max: _, inflight_messages_max:
        _, inflight_bytes_max: _, uncommitted_bytes_max: _, connections_max: _, client_idle_timeout: _, client_outbox_bytes_max: _,
        buffers_bytes_max: _, unread_bytes_max: _, unserved_bytes_max: _, client_pipeline_max: _, resolv_conf: _, hosts: _ } => {} } let _ =
        (T::unreachable_warning, T::how_to_connect, T::help, T::raft, T::tick, T::ticks, ); }
    { use raftkv::config::InitialMember as T; match any::<T>() { T { name: _, host: _, port: _ } => {} } let _ = (T::address, ); }
    { use raftkv::config::Invocation as T; match any::<T>() { T::Run { 0: _ } | T::Recover { 0: _ } | T::Leave { 0: _ } | T::Help {  } |
        T::Version {  } => {} } let _ = (); }
    { use raftkv::config::LeaveRequest as T; match any::<T>() { T { set: _, ordinal: _, data_dir: _ } => {} } let _ = (); }
    { use raftkv::config::Member as T; match any::<T>() { T { name: _, host: _, port: _ } => {} } let _ = (T::address, ); }
    use raftkv::config::PORT as _;
    { use raftkv::config::ProcessSettings as T; match any::<T>() { T { .. } => {} } let _ = (T::enter, T::write_pid_file,
        T::remove_pid_file, ); }
    { use raftkv::config::RecoverRequest as T; match any::<T>() { T { name: _, number: _, cluster_id: _, data_dir: _, segment_bytes: _,
        accept_loss_of: _ } => {} } let _ = (); }
    { use raftkv::config::TlsConfig as T; match any::<T>() { T { certificate: _, key: _, ca: _, clients: _, peers: _ } => {} } let _ = (); }
    { use raftkv::config::Tuning as T; match any::<T>() { T { .. } => {} } let _ = (T::fit_disk, T::process, ); }
    { use raftkv::config::UsageError as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    use raftkv::config::cluster_id as _;
    use raftkv::config::parse_duration as _;
    use raftkv::config::parse_host_port as _;
    use raftkv::config::parse_size as _;
    use raftkv::config::read_command_line as _;
    use raftkv::config::split_name as _;
    use raftkv::config::unknown_variables as _;
    use raftkv::duration as _;
    use raftkv::duration::parse_duration as _;
    use raftkv::environment as _;
    use raftkv::environment::check as _;
    use raftkv::json as _;
    { use raftkv::json::Json as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::rest, T::get, T::elements, T::members, T::string,
        T::word, T::skip, ); }
    { use raftkv::json::JsonValue as T; match any::<T>() { T { .. } => {} } let _ = (T::into_text, ); }
    { use raftkv::json::Object as T; match any::<T>() { T { .. } => {} } let _ = (T::bytes, T::field, T::finish, ); }
    use raftkv::kubernetes as _;
    { use raftkv::kubernetes::Api as T; match any::<T>() { T { host: _, port: _, account: _ } => {} } let _ = (T::of_pod, T::namespace,
        T::get, T::merge, ); }
    use raftkv::kubernetes::leave_if_scaled_down as _;
    use raftkv::kv as _;
    { use raftkv::kv::Answer as T; match any::<T>() { T::Value { value: _, index: _, leader: _ } | T::Written { outcome: _, index: _,
        leader: _ } | T::Digest { digest: _, keys: _, index: _, leader: _ } | T::Found { found: _, index: _, leader: _ } | T::Backup { part:
        _, index: _, leader: _ } | T::Member { index: _, leader: _ } | T::Failed { 0: _ } => {} } let _ = (); }
    { use raftkv::kv::AuthAction as T; match any::<T>() { T::Enable {  } | T::Disable {  } | T::AddUser {  } | T::ChangeUser {  } |
        T::DeleteUser {  } | T::AddRole {  } | T::SetRole {  } | T::DeleteRole {  } | T::Permit {  } | T::Forbid {  } => {} } let _ =
        (T::ALL, ); }
    { use raftkv::kv::AuthChange as T; match any::<T>() { T { action: _, name: _, value: _ } => {} } let _ = (); }
    use raftkv::kv::BUFFER_BYTES_MIN as _;
    { use raftkv::kv::BackupPart as T; match any::<T>() { T::Begun {  } | T::NotYet {  } | T::Found { term: _, bytes: _ } | T::Piece { 0: _
        } => {} } let _ = (); }
    { use raftkv::kv::BackupRequest as T; match any::<T>() { T::Begin {  } | T::Find { index: _ } | T::Piece { index: _, term: _, offset: _
        } => {} } let _ = (); }
    { use raftkv::kv::Batch as T; match any::<T>() { T { index: _, .. } => {} } let _ = (T::changes, ); }
    { use raftkv::kv::Blobs as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::count, T::bytes, T::iter, T::pairs, ); }
    { use raftkv::kv::Budget as T; match any::<T>() { T { answer_bytes: _, .. } => {} } let _ = (T::of, T::worked, ); }
    { use raftkv::kv::Change as T; match any::<T>() { T::Set { key: _, value: _ } | T::Deleted { key: _ } | T::Flushed {  } => {} } let _ =
        (T::cost_bytes, T::view, ); }
    { use raftkv::kv::ChangeRef as T; match any::<T>() { T::Set { key: _, value: _ } | T::Deleted { key: _ } | T::Flushed {  } => {} } let _
        = (T::concerns, T::cost_bytes, T::to_change, T::encode, T::read, ); }
    { use raftkv::kv::Command as T; match any::<T>() { T::OpenSession {  } | T::Write { request: _, op: _ } | T::Users { 0: _ } | T::Lease {
        0: _ } | T::Txn { 0: _ } | T::Compact { revision: _ } => {} } let _ = (T::growth_bytes, T::needs, T::encode, T::to_bytes, T::decode,
        T::key, T::may_be_heavy, T::opens_session, T::removes_expired, T::level, T::changes_users, T::changes_leases, T::needs_versions,
        T::txn_bytes, T::stamp, ); }
    { use raftkv::kv::Compacted as T; match any::<T>() { T { first: _ } => {} } let _ = (); }
    { use raftkv::kv::Condition as T; match any::<T>() { T::Always {  } | T::Absent {  } | T::Present {  } | T::Equals { 0: _ } => {} } let
        _ = (T::holds, ); }
    use raftkv::kv::DEFAULT_USER as _;
    use raftkv::kv::ENTRY_COPIES_BYTES_MAX as _;
    use raftkv::kv::ENTRY_WORK_MAX as _;
    use raftkv::kv::EXPIRED_PER_ENTRY_MAX as _;
    use raftkv::kv::EXPIRES_AT_MAX as _;
    { use raftkv::kv::EndedLeases as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::iter, ); }
    { use raftkv::kv::EntryChanges as T; match any::<T>() { T { index: _, .. } => {} } let _ = (T::changes, ); }
    { use raftkv::kv::EntryMoment as T; match any::<T>() { T { index: _, now_ms: _ } => {} } let _ = (); }
    { use raftkv::kv::EtcdError as T; match any::<T>() { T::KeyNotProvided {  } | T::DuplicateKey {  } | T::TooManyOps {  } |
        T::ValueProvided {  } | T::LeaseProvided {  } | T::KeyNotFound {  } | T::LeaseNotFound {  } | T::Compacted {  } | T::FutureRevision
        {  } | T::InvalidSortOption {  } | T::TooLarge {  } | T::Malformed {  } | T::LeaseIsFull {  } | T::NoVersions {  } => {} } let _ =
        (T::ALL, ); }
    use raftkv::kv::EtcdResult as _;
    { use raftkv::kv::EtcdTxn as T; match any::<T>() { T { answer_bytes_max: _, request: _ } => {} } let _ = (T::answer_bytes, T::grows,
        T::unlimited_bytes, ); }
    { use raftkv::kv::Executed as T; match any::<T>() { T { index: _, outcome: _ } => {} } let _ = (); }
    { use raftkv::kv::Expiry as T; match any::<T>() { T::Never {  } | T::Keep {  } | T::After { 0: _ } | T::At { 0: _ } | T::Lease { 0: _ }
        => {} } let _ = (); }
    use raftkv::kv::FIRST_LEVEL as _;
    { use raftkv::kv::Failure as T; match any::<T>() { T { code: _, message: _, leader: _ } => {} } let _ = (T::is_store_full,
        T::is_about_users, ); }
    { use raftkv::kv::FailureCode as T; match any::<T>() { T::NotLeader {  } | T::NoLeader {  } | T::TooLarge {  } | T::Malformed {  } |
        T::Overloaded {  } | T::ShuttingDown {  } | T::NotPossible {  } | T::Compacted {  } | T::OutcomeUnknown {  } | T::TimedOut {  } =>
        {} } let _ = (T::ALL, T::from_u8, T::in_words, T::outcome_is_unknown, ); }
    use raftkv::kv::FeatureLevel as _;
    { use raftkv::kv::Found as T; match any::<T>() { T::Values { 0: _ } | T::Lengths { 0: _ } | T::Keys { items: _, next: _ } | T::Expiry {
        stay: _, now: _ } | T::Versions { 0: _ } | T::Digest { digest: _, keys: _ } | T::Lease { 0: _ } | T::Leases { 0: _ } | T::Renewed {
        0: _ } | T::Stat { 0: _ } | T::Etcd { 0: _ } => {} } let _ = (T::encode, T::read, ); }
    { use raftkv::kv::FoundLease as T; match any::<T>() { T { ttl_ms: _, left_ms: _, keys: _ } => {} } let _ = (); }
    { use raftkv::kv::FreeBudget as T; match any::<T>() { T { .. } => {} } let _ = (T::of, ); }
    use raftkv::kv::HISTORY_BYTES_MAX as _;
    { use raftkv::kv::History as T; match any::<T>() { T { .. } => {} } let _ = (T::first, T::bytes, ); }
    { use raftkv::kv::HistoryLimits as T; match any::<T>() { T { short: _, long: _, with_data: _ } => {} } let _ = (T::fixed, ); }
    use raftkv::kv::ITEM_BYTES as _;
    { use raftkv::kv::Item as T; match any::<T>() { T { value: _, modified: _, stay: _, .. } => {} } let _ = (T::new, T::counted, T::counts,
        T::stat, T::expires_at, ); }
    use raftkv::kv::KEY_BYTES_MAX as _;
    { use raftkv::kv::Key as T; match any::<T>() { T { .. } => {} } let _ = (T::share, ); }
    { use raftkv::kv::KeyAccess as T; match any::<T>() { T { reads: _, writes: _ } => {} } let _ = (T::NONE, T::READ, T::WRITE, T::BOTH,
        T::includes, ); }
    { use raftkv::kv::KeyStat as T; match any::<T>() { T { create_revision: _, mod_revision: _, version: _, stay: _, value_bytes: _ } => {}
        } let _ = (); }
    use raftkv::kv::LARGE_LEVEL as _;
    use raftkv::kv::LEASES_MAX as _;
    use raftkv::kv::LEASE_ID_MAX as _;
    use raftkv::kv::LEASE_KEYS_MAX as _;
    use raftkv::kv::LEASE_TTL_MS_MAX as _;
    use raftkv::kv::LOOK_AHEAD_KEYS as _;
    { use raftkv::kv::LeaderHint as T; match any::<T>() { T { id: _, address: _ } => {} } let _ = (); }
    { use raftkv::kv::Lease as T; match any::<T>() { T { ttl_ms: _, granted_at: _ } => {} } let _ = (); }
    { use raftkv::kv::LeaseChange as T; match any::<T>() { T::Grant { id: _, ttl_ms: _ } | T::End { 0: _ } => {} } let _ = (); }
    use raftkv::kv::LeaseId as _;
    { use raftkv::kv::LeaseRequest as T; match any::<T>() { T::KeepAlive { ids: _ } | T::Find { id: _, with_keys: _ } | T::List {  } => {} }
        let _ = (); }
    { use raftkv::kv::Leases as T; match any::<T>() { T { .. } => {} } let _ = (T::get, T::iter, T::len, T::is_empty, ); }
    { use raftkv::kv::Limits as T; match any::<T>() { T { key_bytes_max: _, value_bytes_max: _ } => {} } let _ = (T::answer_bytes_max,
        T::command_bytes_max, T::check_lengths, T::check, T::decode, T::validate, T::frame_too_large, ); }
    { use raftkv::kv::Loader as T; match any::<T>() { T { .. } => {} } let _ = (T::feed, T::finish, ); }
    { use raftkv::kv::Machine as T; match any::<T>() { T { .. } => {} } let _ = (T::apply, T::is_applying, T::limit_entry_work,
        T::begin_cluster, T::counts_versions, T::limit_history, T::set_history_limits, T::newest_change, T::forget_changes, T::look_ahead,
        T::free_slowly, T::free_some, T::begin_snapshot, T::snapshot_piece, T::snapshot_bytes, T::abandon_snapshot, T::store, T::history,
        T::sessions, T::level, T::users, T::digest, T::membership, T::clock_ms, T::applied, ); }
    { use raftkv::kv::MemberRequest as T; match any::<T>() { T::Add { name: _ } | T::Promote { name: _ } | T::Remove { name: _ } | T::Level
        { level: _ } | T::Transfer { to: _ } => {} } let _ = (); }
    { use raftkv::kv::Moment as T; match any::<T>() { T { index: _, now_ms: _ } => {} } let _ = (); }
    use raftkv::kv::NEWEST_LEVEL as _;
    { use raftkv::kv::Needs as T; match any::<T>() { T { work: _, copies: _ } => {} } let _ = (); }
    { use raftkv::kv::Outcome as T; match any::<T>() { T::Put {  } | T::Deleted { 0: _ } | T::Swapped { 0: _ } | T::Counter { 0: _ } |
        T::Changed { done: _, old: _ } | T::SessionOpened { session: _ } | T::Transaction { 0: _ } | T::Etcd { 0: _ } | T::Refused { 0: _ }
        => {} } let _ = (T::encode, T::decode, ); }
    use raftkv::kv::PASSWORD_HASH_BYTES as _;
    use raftkv::kv::PasswordHash as _;
    { use raftkv::kv::Permission as T; match any::<T>() { T { access: _, key: _, range_end: _ } => {} } let _ = (T::read, T::put,
        T::is_valid, ); }
    use raftkv::kv::RANGE_WORK_MAX as _;
    use raftkv::kv::READ_KEYS_MAX as _;
    { use raftkv::kv::Range as T; match any::<T>() { T { start: _, end: _, reverse: _, pattern: _, with_values: _, keys_max: _, partial: _ }
        => {} } let _ = (); }
    { use raftkv::kv::ReadOp as T; match any::<T>() { T::Values { 0: _ } | T::Lengths { 0: _ } | T::Range { 0: _ } | T::RandomKey {  } |
        T::Expiry { 0: _ } | T::Versions { 0: _ } | T::Digest {  } | T::Stat { 0: _ } | T::Etcd { 0: _ } | T::Redis { 0: _ } => {} } let _ =
        (T::search_work, T::carry_out, T::answer_bytes, T::answer_bytes_max, T::key_bytes, T::is_search, T::keys, T::encode, T::read, ); }
    { use raftkv::kv::Refusal as T; match any::<T>() { T::NotAnInteger {  } | T::Overflow {  } | T::UnknownSession {  } | T::StaleSequence {
        } | T::TooLong {  } | T::AnswerForgotten {  } | T::TransactionTooLarge {  } | T::User { 0: _ } | T::LeaseExists {  } |
        T::UnknownLease {  } | T::TooManyLeases {  } | T::LeaseIsFull {  } => {} } let _ = (); }
    { use raftkv::kv::Request as T; match any::<T>() { T::Get { key: _ } | T::Write { command: _ } | T::Digest {  } | T::Read { 0: _ } |
        T::Backup { 0: _ } | T::Member { 0: _ } | T::Lease { 0: _ } => {} } let _ = (T::is_write, ); }
    { use raftkv::kv::RequestId as T; match any::<T>() { T { session: _, sequence: _ } => {} } let _ = (); }
    { use raftkv::kv::Rule as T; match any::<T>() { T::On {  } | T::Off {  } | T::NoPass {  } | T::ResetPass {  } | T::AddPassword { 0: _ }
        | T::RemovePassword { 0: _ } | T::Keys { access: _, pattern: _ } | T::ResetKeys {  } | T::Channels { 0: _ } | T::ResetChannels {  }
        | T::Commands { are_allowed: _, name: _ } | T::Role { is_granted: _, name: _ } | T::Reset {  } | T::Nothing {  } => {} } let _ =
        (T::parse, ); }
    use raftkv::kv::SESSIONS_MAX as _;
    use raftkv::kv::SESSION_VALUE_BYTES_MAX as _;
    use raftkv::kv::STATE_VERSION as _;
    use raftkv::kv::STEPS_MAX as _;
    use raftkv::kv::STEP_ANSWER_BYTES as _;
    use raftkv::kv::STORE_IS_FULL as _;
    { use raftkv::kv::Seen as T; match any::<T>() { T::New {  } | T::Before { 0: _ } | T::Stale {  } | T::UnknownSession {  } => {} } let _
        = (); }
    { use raftkv::kv::Sessions as T; match any::<T>() { T { .. } => {} } let _ = (T::open, T::seen, T::executed, T::len, T::is_empty, ); }
    { use raftkv::kv::Stay as T; match any::<T>() { T { .. } => {} } let _ = (T::FOREVER, T::until, T::with_lease, T::from_number,
        T::number, T::expires_at, T::lease, ); }
    { use raftkv::kv::Step as T; match any::<T>() { T::Write { 0: _ } | T::Timed { 0: _ } | T::Read { 0: _ } => {} } let _ = (); }
    { use raftkv::kv::StepBuffer as T; match any::<T>() { T { .. } => {} } let _ = (T::push, T::steps, ); }
    { use raftkv::kv::StepOutcome as T; match any::<T>() { T::Written { 0: _ } | T::Found { 0: _ } => {} } let _ = (); }
    { use raftkv::kv::Steps as T; match any::<T>() { T { .. } => {} } let _ = (T::count, T::iter, ); }
    { use raftkv::kv::Store as T; match any::<T>() { T { .. } => {} } let _ = (T::events_since, T::revision, T::compact_revision,
        T::changes_since, T::apply, T::stored_bytes, T::next_expiry, T::garbage_items, T::garbage_bytes, T::scratch, T::adopt, T::get,
        T::item, T::value_bytes, T::modified, T::stat, T::leases, T::leased_keys, T::keys_of_lease, T::expiring, T::mean_expiry, T::range,
        T::random_key, T::len, T::is_empty, T::bytes, T::digest, T::history, T::work, ); }
    { use raftkv::kv::TimeCondition as T; match any::<T>() { T::Always {  } | T::Nx {  } | T::Xx {  } | T::Gt {  } | T::Lt {  } | T::XxLt {
        } => {} } let _ = (); }
    { use raftkv::kv::TimedOp as T; match any::<T>() { T::Set { key: _, value: _, condition: _, get: _, expiry: _ } | T::Expire { key: _,
        expiry: _, condition: _, get: _ } | T::RemoveExpired { keys_max: _ } | T::Transaction { 0: _ } | T::Redis { 0: _ } => {} } let _ =
        (); }
    { use raftkv::kv::Transaction as T; match any::<T>() { T { watched: _, answer_bytes_max: _, steps: _, reply: _ } => {} } let _ = (); }
    { use raftkv::kv::TransactionStep as T; match any::<T>() { T::Write { 0: _ } | T::Timed { 0: _ } | T::Read { 0: _ } => {} } let _ = ();
        }
    use raftkv::kv::USERS_HAVE_CHANGED as _;
    use raftkv::kv::USERS_LEVEL as _;
    use raftkv::kv::USER_NAME_BYTES_MAX as _;
    { use raftkv::kv::User as T; match any::<T>() { T { .. } => {} } let _ = (T::created_at, T::is_on, T::needs_no_password,
        T::has_password, T::rule_sets, T::may_do_everything, T::roles, T::has_role, T::may_use_key, T::may_write_all_keys, T::may_use_range,
        T::may_read_prefix, T::may_use_channel, T::may_use_channel_pattern, T::rules, T::passwords, T::key_rules, T::channel_patterns,
        T::command_rules, ); }
    { use raftkv::kv::UserError as T; match any::<T>() { T::KeysAfterAll {  } | T::ChannelsAfterAll {  } | T::UnknownPassword {  } |
        T::TooLong {  } | T::TooMany {  } | T::UnknownUser {  } | T::UserExists {  } | T::UnknownRole {  } | T::RoleExists {  } |
        T::RoleNotGranted {  } | T::PermissionNotGranted {  } | T::NoRoot {  } | T::NoRootRole {  } | T::Needed {  } => {} } let _ = (); }
    { use raftkv::kv::UserRole as T; match any::<T>() { T { .. } => {} } let _ = (T::as_bytes, T::permissions, ); }
    { use raftkv::kv::Users as T; match any::<T>() { T { .. } => {} } let _ = (T::are_open, T::role, T::roles, T::get, T::iter, T::version,
        T::are_initial, ); }
    { use raftkv::kv::UsersChange as T; match any::<T>() { T::Set { name: _, rules: _ } | T::Delete { names: _ } | T::Auth { 0: _ } => {} }
        let _ = (); }
    use raftkv::kv::VALUE_BYTES_MAX as _;
    use raftkv::kv::VERSIONS_LEVEL as _;
    { use raftkv::kv::Value as T; match any::<T>() { T { .. } => {} } let _ = (T::len, T::is_empty, ); }
    use raftkv::kv::WATCHED_KEYS_MAX as _;
    { use raftkv::kv::Watched as T; match any::<T>() { T { .. } => {} } let _ = (T::count, T::iter, ); }
    { use raftkv::kv::WatchedBuffer as T; match any::<T>() { T { .. } => {} } let _ = (T::push, T::contains, T::watched, T::bytes, ); }
    { use raftkv::kv::WriteOp as T; match any::<T>() { T::Put { key: _, value: _ } | T::Delete { key: _ } | T::CompareAndSet { key: _,
        expected: _, value: _ } | T::Increment { key: _, delta: _ } | T::Set { key: _, value: _, condition: _, get: _ } | T::Remove { key:
        _, expected: _, get: _ } | T::PutMany { pairs: _ } | T::DeleteMany { keys: _ } | T::Append { key: _, value: _, bytes_max: _ } |
        T::Flush {  } | T::Timed { stamp: _, op: _ } => {} } let _ = (T::grows, T::growth_bytes, T::key_bytes, T::value_bytes, T::first_key,
        T::answer_bytes, ); }
    use raftkv::kv::check_members as _;
    use raftkv::kv::etcd as _;
    use raftkv::kv::etcd::ETCD_ANSWER_BYTES_MAX as _;
    { use raftkv::kv::etcd::EtcdError as T; match any::<T>() { T::KeyNotProvided {  } | T::DuplicateKey {  } | T::TooManyOps {  } |
        T::ValueProvided {  } | T::LeaseProvided {  } | T::KeyNotFound {  } | T::LeaseNotFound {  } | T::Compacted {  } | T::FutureRevision
        {  } | T::InvalidSortOption {  } | T::TooLarge {  } | T::Malformed {  } | T::LeaseIsFull {  } | T::NoVersions {  } => {} } let _ =
        (T::ALL, ); }
    use raftkv::kv::etcd::EtcdResult as _;
    { use raftkv::kv::etcd::EtcdTxn as T; match any::<T>() { T { answer_bytes_max: _, request: _ } => {} } let _ = (T::answer_bytes,
        T::grows, T::unlimited_bytes, ); }
    { use raftkv::kv::etcd::Event as T; match any::<T>() { T { key: _, revision: _, put: _, before: _ } => {} } let _ = (T::bytes_max,
        T::encode, ); }
    { use raftkv::kv::etcd::KeyValue as T; match any::<T>() { T { key: _, value: _, create_revision: _, mod_revision: _, version: _, lease:
        _ } => {} } let _ = (T::encode, ); }
    use raftkv::kv::etcd::NAMED_DELETES_MAX as _;
    use raftkv::kv::etcd::TXN_OPS_MAX as _;
    use raftkv::kv::etcd::TXN_PARTS_MAX as _;
    { use raftkv::kv::etcd::Touch as T; match any::<T>() { T { key: _, range_end: _, kind: _ } => {} } let _ = (); }
    { use raftkv::kv::etcd::TouchKind as T; match any::<T>() { T::Read {  } | T::Put {  } | T::Delete {  } => {} } let _ = (); }
    use raftkv::kv::etcd::check_range as _;
    use raftkv::kv::etcd::check_txn as _;
    use raftkv::kv::etcd::touched as _;
    use raftkv::kv::etcd::touched_by_range as _;
    use raftkv::kv::glob as _;
    use raftkv::kv::glob::matches as _;
    use raftkv::kv::hex as _;
    use raftkv::kv::is_user_name as _;
    use raftkv::kv::parse_integer as _;
    use raftkv::kv::read_lease_id as _;
    use raftkv::kv::rewrite_rdb as _;
    use raftkv::kv::versions_not_counted as _;
    use raftkv::linearizable as _;
    { use raftkv::linearizable::Call as T; match any::<T>() { T::Get {  } | T::Put { 0: _ } | T::Delete {  } | T::Clear {  } |
        T::CompareAndSet { expected: _, value: _ } | T::Increment { 0: _ } => {} } let _ = (); }
    { use raftkv::linearizable::Evidence as T; match any::<T>() { T { key: _, start: _, ops: _, misfit: _, order: _ } => {} } let _ = (); }
    { use raftkv::linearizable::Op as T; match any::<T>() { T { client: _, key: _, call: _, invoked: _, returned: _, result: _ } => {} } let
        _ = (); }
    { use raftkv::linearizable::Res as T; match any::<T>() { T::Value { 0: _ } | T::Put {  } | T::Deleted { 0: _ } | T::Swapped { 0: _ } |
        T::Counter { 0: _ } | T::NotAnInteger {  } | T::Overflow {  } => {} } let _ = (); }
    use raftkv::linearizable::STATES_MAX as _;
    { use raftkv::linearizable::Violation as T; match any::<T>() { T::NotLinearizable { 0: _ } | T::Undecided { key: _, operations: _,
        states: _ } => {} } let _ = (T::is_undecided, ); }
    use raftkv::linearizable::check as _;
    use raftkv::lines as _;
    use raftkv::lines::LINE_BYTES_MAX as _;
    { use raftkv::lines::Lines as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::set_patience, T::set_note, T::dropped,
        T::trouble, T::untold_note, T::say, T::try_say, T::draw, T::retry, ); }
    use raftkv::lines::Note as _;
    { use raftkv::lines::Stream as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::write_now, T::await_room, T::stderr, ); }
    use raftkv::lines::clean as _;
    use raftkv::lines::clean::LINE_BYTES_MAX as _;
    use raftkv::lines::clean::clean as _;
    use raftkv::lines::clean::clean_line as _;
    use raftkv::lines::clean::clean_quoted as _;
    use raftkv::lines::clean::system_error as _;
    use raftkv::lines::clean_line as _;
    use raftkv::lines::clean_quoted as _;
    use raftkv::lines::count_note as _;
    use raftkv::lines::set_panic_hook as _;
    use raftkv::lines::stderr as _;
    use raftkv::lines::stdout as _;
    use raftkv::lines::stream as _;
    { use raftkv::lines::stream::Stream as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::write_now, T::await_room, T::stderr,
        ); }
    use raftkv::lines::system_error as _;
    use raftkv::load as _;
    { use raftkv::load::LoadTls as T; match any::<T>() { T { credentials: _, names: _ } => {} } let _ = (); }
    { use raftkv::load::Measured as T; match any::<T>() { T { seconds: _, operations: _, reads: _, writes: _, each: _, per_client: _,
        errors: _, error_latency: _, unsent: _, longest_gap: _ } => {} } let _ = (T::latency, T::per_second, T::errors_in_all, ); }
    { use raftkv::load::Received as T; match any::<T>() { T::NeedMore {  } | T::Passed { 0: _ } | T::Answer { consumed: _, result: _ } => {}
        } let _ = (); }
    { use raftkv::load::Recent as T; match any::<T>() { T { latency: _, errors: _ } => {} } let _ = (); }
    { use raftkv::load::Timed as T; match any::<T>() { T { begun: _, took: _ } => {} } let _ = (); }
    use raftkv::load::Watcher as _;
    use raftkv::load::Wire as _;
    { use raftkv::load::Work as T; match any::<T>() { T { clients: _, pipeline: _, keys: _, key: _, value_bytes: _, reads_percent: _, rate:
        _, warmup: _, duration: _, drain: _, timeout: _, tls: _, seed: _ } => {} } let _ = (); }
    use raftkv::load::drive as _;
    use raftkv::load::fill as _;
    use raftkv::load::resp as _;
    { use raftkv::load::resp::Resp as T; match any::<T>() { T { .. } => {} } let _ = (T::of_user, ); }
    use raftkv::load::resp::command as _;
    use raftkv::logging as _;
    use raftkv::logging::LINE_BYTES_MAX as _;
    { use raftkv::logging::Lines as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::set_patience, T::set_note, T::dropped,
        T::trouble, T::untold_note, T::say, T::try_say, T::draw, T::retry, ); }
    use raftkv::logging::Note as _;
    { use raftkv::logging::Stream as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::write_now, T::await_room, T::stderr, ); }
    use raftkv::logging::clean as _;
    use raftkv::logging::clean::LINE_BYTES_MAX as _;
    use raftkv::logging::clean::clean as _;
    use raftkv::logging::clean::clean_line as _;
    use raftkv::logging::clean::clean_quoted as _;
    use raftkv::logging::clean::system_error as _;
    use raftkv::logging::clean_line as _;
    use raftkv::logging::clean_quoted as _;
    use raftkv::logging::count_note as _;
    use raftkv::logging::set_panic_hook as _;
    use raftkv::logging::stderr as _;
    use raftkv::logging::stdout as _;
    use raftkv::logging::stream as _;
    { use raftkv::logging::stream::Stream as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::write_now, T::await_room, T::stderr,
        ); }
    use raftkv::logging::system_error as _;
    use raftkv::net as _;
    { use raftkv::net::Asks as T; match any::<T>() { T::ToStop {  } | T::ToReload {  } | T::ForState {  } | T::ToGoOn {  } | T::Nothing {  }
        => {} } let _ = (); }
    { use raftkv::net::ConnId as T; match any::<T>() { T { .. } => {} } let _ = (); }
    use raftkv::net::HTTP_CONNECTIONS_MAX as _;
    { use raftkv::net::Net as T; match any::<T>() { T { .. } => {} } let _ = (T::connections, T::clients, T::connections_known, T::accepted,
        T::accepted_ever, T::received_bytes, T::sent_bytes, T::unserved_closed, T::clients_unserved, T::clients_unsent, T::unsent_by_client,
        T::clients_held, T::peers_held, T::held_by_connection, T::be_short_of_memory, T::silence, T::mark_spoken, T::await_words, T::dial,
        T::know_peer, T::forget_peer, T::has_address, T::leave_peer, T::probe, T::attach_peer, T::remember_address, T::peer_state,
        T::use_tls, T::is_encrypted, T::is_closed, T::encrypted, T::judge_node, T::user_of, T::wait, T::new, T::listen_for_http,
        T::is_http_only, T::local_addr, T::inbox, T::consume, T::outbox, T::outbox_len, T::taken, T::take_drained, T::tell_when_drained,
        T::woke, T::push, T::pause_reading, T::close, T::close_after_flush, T::half_closed, T::remote_addr, ); }
    { use raftkv::net::NetConfig as T; match any::<T>() { T { listen: _, peers: _, connections_max: _, inbox_bytes_max: _,
        unserved_bytes_max: _, kept_bytes_max: _, outbox_bytes_max: _, peer_inbox_bytes_max: _, peer_outbox_bytes_max: _, connect_timeout:
        _, redial_max: _, user_timeout: _, silent_timeout: _, resolver: _, seed: _ } => {} } let _ = (); }
    { use raftkv::net::NetEvent as T; match any::<T>() { T::Readable { 0: _ } | T::Dialed { conn: _, peer: _ } | T::DialFailed { peer: _,
        refused: _, reason: _ } | T::Closed { conn: _, peer: _, by_other_side: _, reason: _ } | T::Signal { 0: _ } => {} } let _ = (); }
    { use raftkv::net::PeerAddress as T; match any::<T>() { T { id: _, name: _, host: _, port: _ } => {} } let _ = (); }
    { use raftkv::net::ResolverConfig as T; match any::<T>() { T { resolv_conf: _, hosts: _ } => {} } let _ = (); }
    { use raftkv::net::Terminal as T; match any::<T>() { T { .. } => {} } let _ = (T::of_this_process, T::look, T::is_lost, ); }
    use raftkv::net::address as _;
    use raftkv::net::address::parse_address as _;
    use raftkv::net::ask_this_process_to_stop as _;
    use raftkv::net::asks as _;
    use raftkv::net::catch_early_signals as _;
    use raftkv::net::dns as _;
    use raftkv::net::dns::ADDRESSES_MAX as _;
    use raftkv::net::dns::HOST_NAME_MAX as _;
    { use raftkv::net::dns::Hosts as T; match any::<T>() { T { .. } => {} } let _ = (T::parse, T::get, ); }
    { use raftkv::net::dns::Lookup as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::hurry, T::poll, T::on_packet,
        T::on_unreachable, T::trouble, T::asked, ); }
    { use raftkv::net::dns::LookupStep as T; match any::<T>() { T::Send { server: _, packet: _ } | T::WaitUntil { 0: _ } | T::Done { 0: _ }
        | T::Failed { 0: _ } => {} } let _ = (); }
    use raftkv::net::dns::NAMESERVERS_MAX as _;
    use raftkv::net::dns::PACKET_MAX as _;
    { use raftkv::net::dns::ResolvConf as T; match any::<T>() { T { nameservers: _, search: _, ndots: _, timeout: _, attempts: _ } => {} }
        let _ = (T::parse, T::candidates, ); }
    use raftkv::net::dns::SEARCH_DOMAINS_MAX as _;
    { use raftkv::net::dns::Step as T; match any::<T>() { T::Send { server: _, packet: _ } | T::WaitUntil { 0: _ } | T::Done { 0: _ } |
        T::Failed { 0: _ } => {} } let _ = (); }
    use raftkv::net::dns::is_host_name as _;
    use raftkv::net::dns::literal as _;
    use raftkv::net::resolve_blocking as _;
    use raftkv::net::resolve_unless as _;
    use raftkv::net::signal_name as _;
    use raftkv::net::tls as _;
    use raftkv::net::tls::HANDSHAKE_FAILED as _;
    { use raftkv::net::tls::Pem as T; match any::<T>() { T { ca: _, own: _ } => {} } let _ = (); }
    { use raftkv::net::tls::TlsCredentials as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::judge_own, T::expires_at, ); }
    { use raftkv::net::tls::TlsMode as T; match any::<T>() { T::Off {  } | T::Optional {  } | T::Required {  } => {} } let _ = (); }
    use raftkv::net::tls::TlsStream as _;
    use raftkv::net::transport as _;
    { use raftkv::net::transport::Transport as T; match any::<T<()>>() { T::Plain { 0: _ } | T::Tls { 0: _ } => {} } let _ = (); }
    use raftkv::node as _;
    { use raftkv::node::Applicant as T; match any::<T>() { T { id: _, name: _, address: _ } => {} } let _ = (); }
    { use raftkv::node::BackupBytes as T; match any::<T>() { T::Read { 0: _ } | T::Gone {  } => {} } let _ = (); }
    { use raftkv::node::BackupRead as T; match any::<T>() { T { position: _, offset: _ } => {} } let _ = (); }
    { use raftkv::node::BackupTicket as T; match any::<T>() { T { .. } => {} } let _ = (); }
    { use raftkv::node::ClusterLimits as T; match any::<T>() { T { limits: _, of_keys: _, of_values: _ } => {} } let _ = (T::trouble, ); }
    { use raftkv::node::Config as T; match any::<T>() { T { raft: _, name: _, address: _, initial: _, auto_members: _, limits: _,
        forward_timeout_ticks: _, tick: _, snapshot_log_bytes: _, snapshot_piece_bytes: _ } => {} } let _ = (); }
    { use raftkv::node::DiskSpace as T; match any::<T>() { T::Ok {  } | T::Low {  } | T::Full {  } => {} } let _ = (T::ALL, T::name, ); }
    { use raftkv::node::Divergence as T; match any::<T>() { T::State { index: _ } | T::Log { index: _ } => {} } let _ = (); }
    { use raftkv::node::NoGrowth as T; match any::<T>() { T::Disk {  } | T::Store {  } => {} } let _ = (T::ALL, T::name, T::in_words, ); }
    { use raftkv::node::Node as T; match any::<T>() { T { .. } => {} } let _ = (T::peer_message, T::take_ready, T::log_read, T::persisted,
        T::carry_out, T::held, T::start_over, T::limit_age_of_changes, T::snapshot_is_there, T::take_backup_reads, T::backup_read,
        T::take_forgetful, T::divergence, T::digests_compared, T::set_time, T::forwarded_bytes, T::forwarded_bytes_of_all, T::level,
        T::level_held_back, T::hand_over, T::leave, T::leave_for_good, T::standing, T::standing_to_tell, T::founding_waits_for,
        T::meets_a_cluster, T::applicants, T::voters_with_empty_disks, T::waiting_at, T::http_port_of, T::disk_of, T::gave_way_to,
        T::voter_with_room, T::has_left, T::why_not_removed, T::is_last_voter, T::forward_not_sent, T::read_rounds, T::gather_reads,
        T::overlap_read_rounds, T::term_in_charge, T::enable_lease_reads, T::set_clock, T::read_locally, T::wants_snapshot,
        T::is_sending_snapshot, T::snapshot_is_gone, T::take_snapshot_soon, T::begin_snapshot, T::snapshot_piece, T::snapshot_saved,
        T::lacks_entries, T::entries_reread, T::abandon_snapshot, T::snapshot_is_covered, T::snapshot_received, T::install_snapshot,
        T::synced_index, T::has_work, T::limit_entry_work, T::has_state, T::new, T::raft, T::config, T::machine, T::requests_pending,
        T::search_steps, T::tally, T::is_connected, T::wall_ms, T::now_ticks, T::cluster_limits, T::no_growth, T::members_without_room,
        T::refuse_growth, T::limit_store, T::limit_history, T::tick, T::request, T::peer_connected, T::peer_unreachable,
        T::peer_process_ended, ); }
    { use raftkv::node::NodeConfig as T; match any::<T>() { T { raft: _, name: _, address: _, initial: _, auto_members: _, limits: _,
        forward_timeout_ticks: _, tick: _, snapshot_log_bytes: _, snapshot_piece_bytes: _ } => {} } let _ = (); }
    { use raftkv::node::Outgoing as T; match any::<T>() { T { messages: _, answers: _ } => {} } let _ = (T::doubt, ); }
    use raftkv::node::PENDING_WORK_MAX as _;
    { use raftkv::node::Peer as T; match any::<T>() { T { id: _, name: _, address: _, standing: _, limits: _, version: _ } => {} } let _ =
        (T::tells_standing, ); }
    { use raftkv::node::PeerMessage as T; match any::<T>() { T::Raft { 0: _ } | T::Forward { id: _, request: _, users: _ } | T::ForwardReply
        { id: _, answer: _ } | T::DigestReport { index: _, digest: _ } | T::Diverged { index: _, digest: _ } | T::Found { 0: _ } |
        T::Applies { 0: _ } | T::AskStanding { question: _ } | T::Standing { question: _, standing: _ } | T::Acknowledged { leader_term: _,
        index: _, term: _ } | T::Published { channel: _, message: _ } | T::NodeStatus { disk: _, http_port: _, stays_learner: _ } |
        T::RequestPromise { term: _, asked_at: _ } | T::Promise { term: _, asked_at: _, length: _ } => {} } let _ = (); }
    use raftkv::node::REQUESTS_MAX as _;
    use raftkv::node::REREAD_BYTES as _;
    { use raftkv::node::RequestKind as T; match any::<T>() { T::Write {  } | T::Read {  } | T::Search {  } | T::Alone {  } => {} } let _ =
        (T::of, ); }
    { use raftkv::node::Routing as T; match any::<T>() { T::Forward { client: _, after: _ } | T::Redirect {  } => {} } let _ = (); }
    use raftkv::node::SNAPSHOT_PIECE_BYTES as _;
    use raftkv::node::STANDING_VERSION as _;
    { use raftkv::node::Sequence as T; match any::<T>() { T { .. } => {} } let _ = (T::must_wait, T::routing, T::asked, T::answered,
        T::is_empty, ); }
    { use raftkv::node::Standing as T; match any::<T>() { T::Empty {  } | T::Contacted {  } | T::Lost {  } | T::Member { cluster_id: _ } =>
        {} } let _ = (); }
    { use raftkv::node::Tally as T; match any::<T>() { T { proposals: _, reads: _, lease_reads: _, forwards: _, expired: _ } => {} } let _ =
        (); }
    use raftkv::node::Ticket as _;
    { use raftkv::node::Unreadable as T; match any::<T>() { T { index: _, cause: _ } => {} } let _ = (); }
    use raftkv::node::log_in_memory_bytes as _;
    use raftkv::node::request_bytes as _;
    use raftkv::payload as _;
    use raftkv::payload::ADDRESS_BYTES_MAX as _;
    use raftkv::payload::NAME_BYTES_MAX as _;
    use raftkv::payload::put_membership as _;
    use raftkv::payload::put_payload as _;
    use raftkv::payload::read_membership as _;
    use raftkv::payload::read_payload as _;
    use raftkv::payload::read_text as _;
    use raftkv::protobuf as _;
    { use raftkv::protobuf::FieldValue as T; match any::<T>() { T::Number { 0: _ } | T::Bytes { 0: _ } => {} } let _ = (T::number, T::bytes,
        ); }
    { use raftkv::protobuf::Fields as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::rest, ); }
    use raftkv::protobuf::put_bytes as _;
    use raftkv::protobuf::put_message as _;
    use raftkv::protobuf::put_nested as _;
    use raftkv::protobuf::put_number as _;
    use raftkv::protobuf::put_varint as _;
    use raftkv::protocol as _;
    { use raftkv::protocol::Kind as T; match any::<T>() { T::Hello {  } | T::Welcome {  } | T::Refused {  } | T::Get {  } | T::Write {  } |
        T::Digest {  } | T::Status {  } | T::Member {  } | T::Read {  } | T::Changes {  } | T::Backup {  } | T::LogIn {  } | T::Lease {  } |
        T::Value {  } | T::Written {  } | T::StateDigest {  } | T::StatusReply {  } | T::MemberReply {  } | T::FoundReply {  } |
        T::ChangesReply {  } | T::BackupReply {  } | T::LoggedIn {  } | T::Failed {  } | T::RequestPreVote {  } | T::PreVoteReply {  } |
        T::RequestVote {  } | T::VoteReply {  } | T::AppendEntries {  } | T::AppendReply {  } | T::InstallSnapshot {  } | T::SnapshotReply {
        } | T::TimeoutNow {  } | T::Forward {  } | T::ForwardReply {  } | T::DigestReport {  } | T::Diverged {  } | T::Found {  } |
        T::Applies {  } | T::AskStanding {  } | T::Standing {  } | T::Acknowledged {  } | T::Published {  } | T::NodeStatus {  } | T::Proof
        {  } | T::ForwardAllowed {  } | T::RequestPromise {  } | T::Promise {  } => {} } let _ = (T::ALL, T::from_u8, ); }
    { use raftkv::protocol::Limits as T; match any::<T>() { T { key_bytes_max: _, value_bytes_max: _ } => {} } let _ = (T::answer_bytes_max,
        T::command_bytes_max, T::check_lengths, T::check, T::decode, T::validate, T::frame_too_large, ); }
    { use raftkv::protocol::MessageKind as T; match any::<T>() { T::Hello {  } | T::Welcome {  } | T::Refused {  } | T::Get {  } | T::Write
        {  } | T::Digest {  } | T::Status {  } | T::Member {  } | T::Read {  } | T::Changes {  } | T::Backup {  } | T::LogIn {  } | T::Lease
        {  } | T::Value {  } | T::Written {  } | T::StateDigest {  } | T::StatusReply {  } | T::MemberReply {  } | T::FoundReply {  } |
        T::ChangesReply {  } | T::BackupReply {  } | T::LoggedIn {  } | T::Failed {  } | T::RequestPreVote {  } | T::PreVoteReply {  } |
        T::RequestVote {  } | T::VoteReply {  } | T::AppendEntries {  } | T::AppendReply {  } | T::InstallSnapshot {  } | T::SnapshotReply {
        } | T::TimeoutNow {  } | T::Forward {  } | T::ForwardReply {  } | T::DigestReport {  } | T::Diverged {  } | T::Found {  } |
        T::Applies {  } | T::AskStanding {  } | T::Standing {  } | T::Acknowledged {  } | T::Published {  } | T::NodeStatus {  } | T::Proof
        {  } | T::ForwardAllowed {  } | T::RequestPromise {  } | T::Promise {  } => {} } let _ = (T::ALL, T::from_u8, ); }
    use raftkv::protocol::PEER_BATCH_BYTES_MAX as _;
    use raftkv::protocol::PEER_FRAME_BYTES_MAX as _;
    use raftkv::protocol::acl as _;
    use raftkv::protocol::acl::ACL_HELP as _;
    { use raftkv::protocol::acl::AclQuery as T; match any::<T>() { T::Cat { 0: _ } | T::DryRun { user: _, args: _ } | T::GenPass { digits: _
        } | T::GetUser { 0: _ } | T::Help {  } | T::List {  } | T::Log { 0: _ } | T::ResetLog {  } | T::Users {  } | T::WhoAmI {  } => {} }
        let _ = (); }
    { use raftkv::protocol::acl::Audited as T; match any::<T>() { T { name: _, is_admin: _, key: _ } => {} } let _ = (); }
    { use raftkv::protocol::acl::Credentials as T; match any::<T>() { T { name: _, password: _ } => {} } let _ = (T::new, ); }
    { use raftkv::protocol::acl::Denial as T; match any::<T>() { T::Command { 0: _ } | T::Key { 0: _ } | T::Channel { 0: _ } => {} } let _ =
        (T::error, T::in_words, T::reason, T::object, ); }
    use raftkv::protocol::acl::PASSWORD_CHARS_MIN as _;
    use raftkv::protocol::acl::audited_command as _;
    use raftkv::protocol::acl::audited_request as _;
    use raftkv::protocol::acl::check_changes as _;
    use raftkv::protocol::acl::check_command as _;
    use raftkv::protocol::acl::check_lease_end as _;
    use raftkv::protocol::acl::check_leased as _;
    use raftkv::protocol::acl::check_request as _;
    use raftkv::protocol::acl::check_sets as _;
    use raftkv::protocol::acl::check_status as _;
    use raftkv::protocol::acl::check_users as _;
    use raftkv::protocol::acl::check_watch as _;
    use raftkv::protocol::acl::hash_password as _;
    use raftkv::protocol::acl::is_free as _;
    use raftkv::protocol::acl::names_in as _;
    use raftkv::protocol::acl::put_rules as _;
    use raftkv::protocol::acl::put_user as _;
    use raftkv::protocol::acl::put_users as _;
    use raftkv::protocol::acl::token_of as _;
    use raftkv::protocol::acl::user_of as _;
    use raftkv::protocol::acl::user_of_token as _;
    use raftkv::protocol::backup as _;
    { use raftkv::protocol::backup::BackupFile as T; match any::<T>() { T { .. } => {} } let _ = (T::begin, T::add, T::end, ); }
    { use raftkv::protocol::backup::BackupHeader as T; match any::<T>() { T { cluster_id: _, index: _, term: _, taken_at: _, bytes: _ } =>
        {} } let _ = (T::read, ); }
    use raftkv::protocol::backup::END as _;
    use raftkv::protocol::backup::MAGIC as _;
    use raftkv::protocol::backup::PLAIN as _;
    use raftkv::protocol::backup::SEALED as _;
    use raftkv::protocol::backup::SNAPSHOT as _;
    { use raftkv::protocol::backup::Seal as T; match any::<T>() { T { .. } => {} } let _ = (T::add, T::missing_bytes, T::hash, ); }
    use raftkv::protocol::backup::read_end as _;
    use raftkv::protocol::backup::sealed_bytes as _;
    use raftkv::protocol::binary as _;
    { use raftkv::protocol::binary::MessageKind as T; match any::<T>() { T::Hello {  } | T::Welcome {  } | T::Refused {  } | T::Get {  } |
        T::Write {  } | T::Digest {  } | T::Status {  } | T::Member {  } | T::Read {  } | T::Changes {  } | T::Backup {  } | T::LogIn {  } |
        T::Lease {  } | T::Value {  } | T::Written {  } | T::StateDigest {  } | T::StatusReply {  } | T::MemberReply {  } | T::FoundReply {
        } | T::ChangesReply {  } | T::BackupReply {  } | T::LoggedIn {  } | T::Failed {  } | T::RequestPreVote {  } | T::PreVoteReply {  } |
        T::RequestVote {  } | T::VoteReply {  } | T::AppendEntries {  } | T::AppendReply {  } | T::InstallSnapshot {  } | T::SnapshotReply {
        } | T::TimeoutNow {  } | T::Forward {  } | T::ForwardReply {  } | T::DigestReport {  } | T::Diverged {  } | T::Found {  } |
        T::Applies {  } | T::AskStanding {  } | T::Standing {  } | T::Acknowledged {  } | T::Published {  } | T::NodeStatus {  } | T::Proof
        {  } | T::ForwardAllowed {  } | T::RequestPromise {  } | T::Promise {  } => {} } let _ = (T::ALL, T::from_u8, ); }
    use raftkv::protocol::binary::PEER_BATCH_BYTES_MAX as _;
    use raftkv::protocol::binary::PEER_FRAME_BYTES_MAX as _;
    use raftkv::protocol::binary::backup as _;
    { use raftkv::protocol::binary::backup::BackupFile as T; match any::<T>() { T { .. } => {} } let _ = (T::begin, T::add, T::end, ); }
    { use raftkv::protocol::binary::backup::BackupHeader as T; match any::<T>() { T { cluster_id: _, index: _, term: _, taken_at: _, bytes:
        _ } => {} } let _ = (T::read, ); }
    use raftkv::protocol::binary::backup::END as _;
    use raftkv::protocol::binary::backup::MAGIC as _;
    use raftkv::protocol::binary::backup::PLAIN as _;
    use raftkv::protocol::binary::backup::SEALED as _;
    use raftkv::protocol::binary::backup::SNAPSHOT as _;
    { use raftkv::protocol::binary::backup::Seal as T; match any::<T>() { T { .. } => {} } let _ = (T::add, T::missing_bytes, T::hash, ); }
    use raftkv::protocol::binary::backup::read_end as _;
    use raftkv::protocol::binary::backup::sealed_bytes as _;
    use raftkv::protocol::binary::changes as _;
    { use raftkv::protocol::binary::changes::Streamed as T; match any::<T>() { T::Begun { from: _ } | T::Changes { index: _, changes: _,
        more: _ } | T::Progress { index: _ } => {} } let _ = (); }
    use raftkv::protocol::binary::client as _;
    { use raftkv::protocol::binary::client::BadRequest as T; match any::<T>() { T { id: _, malformed: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::client::ReplyBody as T; match any::<T>() { T::Answer { 0: _ } | T::Status { 0: _ } | T::Changes { 0: _ }
        | T::LoggedIn {  } => {} } let _ = (); }
    { use raftkv::protocol::binary::client::ReplyFrame as T; match any::<T>() { T { id: _, body: _ } => {} } let _ = (T::encode, T::decode,
        ); }
    { use raftkv::protocol::binary::client::RequestBody as T; match any::<T>() { T::Ask { 0: _ } | T::Status {  } | T::Changes { prefix: _,
        from: _ } | T::LogIn { user: _, password: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::client::RequestFrame as T; match any::<T>() { T { id: _, body: _ } => {} } let _ = (T::encode,
        T::decode, ); }
    use raftkv::protocol::binary::client::request_id as _;
    use raftkv::protocol::binary::client_frame_bytes_max as _;
    use raftkv::protocol::binary::frame as _;
    { use raftkv::protocol::binary::frame::FrameError as T; match any::<T>() { T::Empty {  } | T::TooLong { payload_bytes: _ } | T::Checksum
        { stated: _, computed: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::frame::FrameStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Frame { payload: _, consumed:
        _ } | T::Oversized { head: _, payload_bytes: _, skip: _ } => {} } let _ = (); }
    use raftkv::protocol::binary::frame::HEADER_BYTES as _;
    use raftkv::protocol::binary::frame::MAGIC as _;
    use raftkv::protocol::binary::frame::OVERSIZED_HEAD_BYTES as _;
    use raftkv::protocol::binary::frame::SKIP_BYTES_MAX as _;
    { use raftkv::protocol::binary::frame::Skip as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::advance, T::is_done, ); }
    use raftkv::protocol::binary::frame::next_frame as _;
    use raftkv::protocol::binary::frame::put_frame as _;
    use raftkv::protocol::binary::hello as _;
    use raftkv::protocol::binary::hello::ADDRESS_BYTES_MAX as _;
    use raftkv::protocol::binary::hello::HELLO_BYTES_MAX as _;
    { use raftkv::protocol::binary::hello::Hello as T; match any::<T>() { T { version_min: _, version_max: _, cluster_id: _, speaker: _ } =>
        {} } let _ = (T::encode, T::decode, ); }
    { use raftkv::protocol::binary::hello::HelloReply as T; match any::<T>() { T::Welcome { 0: _ } | T::Refused { 0: _ } => {} } let _ =
        (T::encode, T::decode, ); }
    { use raftkv::protocol::binary::hello::Identity as T; match any::<T>() { T { cluster_id: _, node: _, incarnation: _, name: _, standing:
        _, level: _, membership: _, committed: _, peers: _ } => {} } let _ = (); }
    use raftkv::protocol::binary::hello::NAME_BYTES_MAX as _;
    use raftkv::protocol::binary::hello::REASON_BYTES_MAX as _;
    { use raftkv::protocol::binary::hello::Refused as T; match any::<T>() { T { code: _, reason: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::hello::RefusedCode as T; match any::<T>() { T::Version {  } | T::Cluster {  } | T::UnknownNode {  } |
        T::WrongNode {  } | T::Incarnation {  } | T::Busy {  } | T::ShuttingDown {  } | T::Removed {  } | T::Secret {  } | T::Tls {  } |
        T::Other { 0: _ } => {} } let _ = (T::KNOWN, T::to_u8, T::from_u8, ); }
    { use raftkv::protocol::binary::hello::Role as T; match any::<T>() { T::Peer { node: _, incarnation: _, name: _, standing: _, address:
        _, limits: _, nonce: _ } | T::Client { name: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::hello::Speaker as T; match any::<T>() { T::Peer { node: _, incarnation: _, name: _, standing: _,
        address: _, limits: _, nonce: _ } | T::Client { name: _ } => {} } let _ = (); }
    use raftkv::protocol::binary::hello::USERS_VERSION as _;
    use raftkv::protocol::binary::hello::VERSION_MAX as _;
    use raftkv::protocol::binary::hello::VERSION_MIN as _;
    { use raftkv::protocol::binary::hello::Welcome as T; match any::<T>() { T { version: _, cluster_id: _, node: _, incarnation: _, name: _,
        frame_bytes_max: _, key_bytes_max: _, value_bytes_max: _, standing: _, address: _, nonce: _ } => {} } let _ = (); }
    { use raftkv::protocol::binary::hello::WelcomingNode as T; match any::<T>() { T { cluster_id: _, node: _, incarnation: _, name: _,
        standing: _, level: _, membership: _, committed: _, peers: _ } => {} } let _ = (); }
    use raftkv::protocol::binary::hello::judge as _;
    use raftkv::protocol::binary::hello::judge_welcome as _;
    use raftkv::protocol::binary::peer as _;
    use raftkv::protocol::binary::peer::NUMBER_MAX as _;
    use raftkv::protocol::binary::peer::decode as _;
    use raftkv::protocol::binary::peer::encode as _;
    use raftkv::protocol::binary::peer_frame_bytes_max as _;
    use raftkv::protocol::binary::proof as _;
    { use raftkv::protocol::binary::proof::Greetings as T; match any::<T>() { T { hello: _, welcome: _, has_dialled: _ } => {} } let _ = ();
        }
    use raftkv::protocol::binary::proof::NONCE_BYTES as _;
    use raftkv::protocol::binary::proof::Nonce as _;
    { use raftkv::protocol::binary::proof::Proof as T; match any::<T>() { T { .. } => {} } let _ = (T::encode, T::decode, ); }
    use raftkv::protocol::binary::proof::SECRETS_MAX as _;
    use raftkv::protocol::binary::proof::SECRET_BYTES_MIN as _;
    { use raftkv::protocol::binary::proof::Secrets as T; match any::<T>() { T { .. } => {} } let _ = (T::parse, T::count, T::prove,
        T::accept, ); }
    use raftkv::protocol::changes as _;
    { use raftkv::protocol::changes::Streamed as T; match any::<T>() { T::Begun { from: _ } | T::Changes { index: _, changes: _, more: _ } |
        T::Progress { index: _ } => {} } let _ = (); }
    use raftkv::protocol::client as _;
    { use raftkv::protocol::client::BadRequest as T; match any::<T>() { T { id: _, malformed: _ } => {} } let _ = (); }
    { use raftkv::protocol::client::ReplyBody as T; match any::<T>() { T::Answer { 0: _ } | T::Status { 0: _ } | T::Changes { 0: _ } |
        T::LoggedIn {  } => {} } let _ = (); }
    { use raftkv::protocol::client::ReplyFrame as T; match any::<T>() { T { id: _, body: _ } => {} } let _ = (T::encode, T::decode, ); }
    { use raftkv::protocol::client::RequestBody as T; match any::<T>() { T::Ask { 0: _ } | T::Status {  } | T::Changes { prefix: _, from: _
        } | T::LogIn { user: _, password: _ } => {} } let _ = (); }
    { use raftkv::protocol::client::RequestFrame as T; match any::<T>() { T { id: _, body: _ } => {} } let _ = (T::encode, T::decode, ); }
    use raftkv::protocol::client::request_id as _;
    use raftkv::protocol::client_frame_bytes_max as _;
    use raftkv::protocol::etcd as _;
    { use raftkv::protocol::etcd::Code as T; match any::<T>() { T::Ok {  } | T::Canceled {  } | T::Unknown {  } | T::InvalidArgument {  } |
        T::DeadlineExceeded {  } | T::NotFound {  } | T::AlreadyExists {  } | T::PermissionDenied {  } | T::ResourceExhausted {  } |
        T::FailedPrecondition {  } | T::Aborted {  } | T::OutOfRange {  } | T::Unimplemented {  } | T::Internal {  } | T::Unavailable {  } |
        T::DataLoss {  } | T::Unauthenticated {  } => {} } let _ = (); }
    { use raftkv::protocol::etcd::Method as T; match any::<T>() { T::Range {  } | T::Put {  } | T::DeleteRange {  } | T::Txn {  } |
        T::Compact {  } | T::Watch {  } | T::LeaseGrant {  } | T::LeaseRevoke {  } | T::LeaseKeepAlive {  } | T::LeaseTimeToLive {  } |
        T::LeaseLeases {  } | T::MemberAdd {  } | T::MemberRemove {  } | T::MemberUpdate {  } | T::MemberList {  } | T::MemberPromote {  } |
        T::Alarm {  } | T::Status {  } | T::Defragment {  } | T::Hash {  } | T::HashKv {  } | T::Snapshot {  } | T::MoveLeader {  } |
        T::Downgrade {  } | T::AuthEnable {  } | T::AuthDisable {  } | T::AuthStatus {  } | T::Authenticate {  } | T::UserAdd {  } |
        T::UserGet {  } | T::UserList {  } | T::UserDelete {  } | T::UserChangePassword {  } | T::UserGrantRole {  } | T::UserRevokeRole {
        } | T::RoleAdd {  } | T::RoleGet {  } | T::RoleList {  } | T::RoleDelete {  } | T::RoleGrantPermission {  } |
        T::RoleRevokePermission {  } | T::Lock {  } | T::Unlock {  } | T::Campaign {  } | T::Proclaim {  } | T::Leader {  } | T::Observe {
        } | T::Resign {  } => {} } let _ = (T::of_grpc, T::of_http, T::writes, T::is_about_users, T::answers_many, T::hears_many,
        T::request, T::response, ); }
    { use raftkv::protocol::etcd::Responder as T; match any::<T>() { T { cluster_id: _, member_id: _, raft_term: _ } => {} } let _ = (); }
    { use raftkv::protocol::etcd::RpcStatus as T; match any::<T>() { T { code: _, message: _ } => {} } let _ = (T::OK, T::NOT_DONE,
        T::NO_LEADER, T::TIMED_OUT, T::STOPPED, T::TOO_LARGE, T::TOO_MANY_REQUESTS, T::NO_SPACE, T::COMPACTED, T::FUTURE_REVISION,
        T::LEASE_NOT_FOUND, T::LEASE_EXISTS, T::LEASE_TTL_TOO_LARGE, T::MEMBER_NOT_FOUND, T::PEER_URL_EXISTS, T::BAD_MEMBER_URLS,
        T::BAD_TRANSFEREE, T::LEADER_NOT_PROVIDED, T::PERMISSION_DENIED, T::AUTH_FAILED, T::INVALID_TOKEN, T::NO_USER, T::AUTH_NOT_ENABLED,
        T::NO_ROLE_NAME, T::INVALID_AUTH, T::for_write, T::unimplemented, T::refused, T::invalid, T::grpc_message, T::to_json,
        T::http_status, ); }
    { use raftkv::protocol::etcd::Schema as T; match any::<T>() { T { .. } => {} } let _ = (); }
    use raftkv::protocol::etcd::answers as _;
    { use raftkv::protocol::etcd::answers::EtcdMember as T; match any::<T>() { T { id: _, name: _, peer_url: _, client_url: _, is_learner: _
        } => {} } let _ = (T::put, ); }
    use raftkv::protocol::etcd::answers::NO_WATCH as _;
    { use raftkv::protocol::etcd::answers::StatusAnswer as T; match any::<T>() { T { version: _, db_bytes: _, db_bytes_in_use: _,
        db_bytes_max: _, leader: _, commit_index: _, applied_index: _, term: _, errors: _, is_learner: _ } => {} } let _ = (T::put, ); }
    { use raftkv::protocol::etcd::answers::WatchAnswer as T; match any::<T>() { T { watch_id: _, is_created: _, is_canceled: _,
        compact_revision: _, cancel_reason: _, is_fragment: _ } => {} } let _ = (T::put, ); }
    use raftkv::protocol::etcd::answers::put_alarm as _;
    use raftkv::protocol::etcd::answers::put_auth_status as _;
    use raftkv::protocol::etcd::answers::put_event as _;
    use raftkv::protocol::etcd::answers::put_hash as _;
    use raftkv::protocol::etcd::answers::put_leader as _;
    use raftkv::protocol::etcd::answers::put_leader_key as _;
    use raftkv::protocol::etcd::answers::put_lease as _;
    use raftkv::protocol::etcd::answers::put_leases as _;
    use raftkv::protocol::etcd::answers::put_lock as _;
    use raftkv::protocol::etcd::answers::put_snapshot as _;
    use raftkv::protocol::etcd::answers::put_time_to_live as _;
    use raftkv::protocol::etcd::answers::put_token as _;
    use raftkv::protocol::etcd::answers::split_events as _;
    use raftkv::protocol::etcd::auth as _;
    use raftkv::protocol::etcd::auth::change as _;
    use raftkv::protocol::etcd::auth::put_users as _;
    use raftkv::protocol::etcd::auth::requested_name as _;
    use raftkv::protocol::etcd::from_json as _;
    use raftkv::protocol::etcd::message_prefix as _;
    use raftkv::protocol::etcd::next_message as _;
    use raftkv::protocol::etcd::number_in as _;
    use raftkv::protocol::etcd::only_range as _;
    use raftkv::protocol::etcd::only_response as _;
    use raftkv::protocol::etcd::put_header as _;
    use raftkv::protocol::etcd::requests as _;
    { use raftkv::protocol::etcd::requests::AlarmRequest as T; match any::<T>() { T::List { of_space: _ } | T::Begin {  } | T::End {  } =>
        {} } let _ = (T::read, ); }
    { use raftkv::protocol::etcd::requests::Claim as T; match any::<T>() { T { name: _, lease: _, value: _ } => {} } let _ = (T::read, ); }
    { use raftkv::protocol::etcd::requests::CompactRequest as T; match any::<T>() { T { revision: _, physical: _ } => {} } let _ = (T::read,
        ); }
    { use raftkv::protocol::etcd::requests::LeaderKey as T; match any::<T>() { T { name: _, key: _, revision: _, lease: _ } => {} } let _ =
        (T::read, ); }
    { use raftkv::protocol::etcd::requests::LeaseGrant as T; match any::<T>() { T { ttl: _, id: _ } => {} } let _ = (T::read, ); }
    { use raftkv::protocol::etcd::requests::LeaseTimeToLive as T; match any::<T>() { T { id: _, keys: _ } => {} } let _ = (T::read, ); }
    { use raftkv::protocol::etcd::requests::WatchCreate as T; match any::<T>() { T { key: _, range_end: _, start_revision: _,
        progress_notify: _, without_puts: _, without_deletes: _, prev_kv: _, watch_id: _, fragment: _ } => {} } let _ = (); }
    { use raftkv::protocol::etcd::requests::WatchRequest as T; match any::<T>() { T::Create { 0: _ } | T::Cancel { watch_id: _ } |
        T::Progress {  } | T::Unknown {  } => {} } let _ = (T::read, ); }
    use raftkv::protocol::etcd::requests::login as _;
    use raftkv::protocol::etcd::requests::peer_address as _;
    use raftkv::protocol::etcd::requests::requested_bytes as _;
    use raftkv::protocol::etcd::requests::requested_number as _;
    use raftkv::protocol::etcd::revision_in as _;
    use raftkv::protocol::etcd::status_of as _;
    use raftkv::protocol::etcd::status_of_failure as _;
    use raftkv::protocol::etcd::status_of_member_failure as _;
    use raftkv::protocol::etcd::status_of_users as _;
    use raftkv::protocol::etcd::timeout as _;
    use raftkv::protocol::etcd::to_json as _;
    use raftkv::protocol::etcd::txn_of_delete as _;
    use raftkv::protocol::etcd::txn_of_put as _;
    use raftkv::protocol::etcd::txn_response_of_range as _;
    use raftkv::protocol::etcd::with_origin as _;
    use raftkv::protocol::exposition as _;
    { use raftkv::protocol::exposition::Buckets as T; match any::<T>() { T { bounds: _, counts: _, count: _, sum: _ } => {} } let _ = (); }
    use raftkv::protocol::exposition::CONTENT_TYPE as _;
    { use raftkv::protocol::exposition::Decimal as T; match any::<T>() { T { .. } => {} } let _ = (T::whole, T::seconds, ); }
    { use raftkv::protocol::exposition::Exposition as T; match any::<T>() { T { .. } => {} } let _ = (T::info, T::histogram, T::into_bytes,
        ); }
    use raftkv::protocol::frame as _;
    { use raftkv::protocol::frame::FrameError as T; match any::<T>() { T::Empty {  } | T::TooLong { payload_bytes: _ } | T::Checksum {
        stated: _, computed: _ } => {} } let _ = (); }
    { use raftkv::protocol::frame::FrameStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Frame { payload: _, consumed: _ } |
        T::Oversized { head: _, payload_bytes: _, skip: _ } => {} } let _ = (); }
    use raftkv::protocol::frame::HEADER_BYTES as _;
    use raftkv::protocol::frame::MAGIC as _;
    use raftkv::protocol::frame::OVERSIZED_HEAD_BYTES as _;
    use raftkv::protocol::frame::SKIP_BYTES_MAX as _;
    { use raftkv::protocol::frame::Skip as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::advance, T::is_done, ); }
    use raftkv::protocol::frame::next_frame as _;
    use raftkv::protocol::frame::put_frame as _;
    use raftkv::protocol::hello as _;
    use raftkv::protocol::hello::ADDRESS_BYTES_MAX as _;
    use raftkv::protocol::hello::HELLO_BYTES_MAX as _;
    { use raftkv::protocol::hello::Hello as T; match any::<T>() { T { version_min: _, version_max: _, cluster_id: _, speaker: _ } => {} }
        let _ = (T::encode, T::decode, ); }
    { use raftkv::protocol::hello::HelloReply as T; match any::<T>() { T::Welcome { 0: _ } | T::Refused { 0: _ } => {} } let _ = (T::encode,
        T::decode, ); }
    { use raftkv::protocol::hello::Identity as T; match any::<T>() { T { cluster_id: _, node: _, incarnation: _, name: _, standing: _,
        level: _, membership: _, committed: _, peers: _ } => {} } let _ = (); }
    use raftkv::protocol::hello::NAME_BYTES_MAX as _;
    use raftkv::protocol::hello::REASON_BYTES_MAX as _;
    { use raftkv::protocol::hello::Refused as T; match any::<T>() { T { code: _, reason: _ } => {} } let _ = (); }
    { use raftkv::protocol::hello::RefusedCode as T; match any::<T>() { T::Version {  } | T::Cluster {  } | T::UnknownNode {  } |
        T::WrongNode {  } | T::Incarnation {  } | T::Busy {  } | T::ShuttingDown {  } | T::Removed {  } | T::Secret {  } | T::Tls {  } |
        T::Other { 0: _ } => {} } let _ = (T::KNOWN, T::to_u8, T::from_u8, ); }
    { use raftkv::protocol::hello::Role as T; match any::<T>() { T::Peer { node: _, incarnation: _, name: _, standing: _, address: _,
        limits: _, nonce: _ } | T::Client { name: _ } => {} } let _ = (); }
    { use raftkv::protocol::hello::Speaker as T; match any::<T>() { T::Peer { node: _, incarnation: _, name: _, standing: _, address: _,
        limits: _, nonce: _ } | T::Client { name: _ } => {} } let _ = (); }
    use raftkv::protocol::hello::USERS_VERSION as _;
    use raftkv::protocol::hello::VERSION_MAX as _;
    use raftkv::protocol::hello::VERSION_MIN as _;
    { use raftkv::protocol::hello::Welcome as T; match any::<T>() { T { version: _, cluster_id: _, node: _, incarnation: _, name: _,
        frame_bytes_max: _, key_bytes_max: _, value_bytes_max: _, standing: _, address: _, nonce: _ } => {} } let _ = (); }
    { use raftkv::protocol::hello::WelcomingNode as T; match any::<T>() { T { cluster_id: _, node: _, incarnation: _, name: _, standing: _,
        level: _, membership: _, committed: _, peers: _ } => {} } let _ = (); }
    use raftkv::protocol::hello::judge as _;
    use raftkv::protocol::hello::judge_welcome as _;
    use raftkv::protocol::histogram as _;
    use raftkv::protocol::histogram::BUCKETS as _;
    use raftkv::protocol::histogram::BYTES as _;
    use raftkv::protocol::histogram::ENTRIES as _;
    { use raftkv::protocol::histogram::Histogram as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::observe, T::buckets, ); }
    use raftkv::protocol::histogram::SECONDS as _;
    use raftkv::protocol::http as _;
    use raftkv::protocol::http1 as _;
    { use raftkv::protocol::http1::AfterAnswer as T; match any::<T>() { T::Close {  } | T::Keep {  } | T::KeepAlive {  } => {} } let _ = ();
        }
    use raftkv::protocol::http1::CONTINUE as _;
    { use raftkv::protocol::http1::Connection as T; match any::<T>() { T::Close {  } | T::Keep {  } | T::KeepAlive {  } => {} } let _ = ();
        }
    use raftkv::protocol::http1::HEAD_BYTES_MAX as _;
    { use raftkv::protocol::http1::HttpBody as T; match any::<T>() { T { bytes: _, is_json: _, is_expected: _ } => {} } let _ = (); }
    { use raftkv::protocol::http1::HttpRequest as T; match any::<T>() { T { path: _, query: _, host: _, is_head: _, body: _, connection: _,
        credentials: _, token: _ } => {} } let _ = (T::new, T::is_probe, ); }
    { use raftkv::protocol::http1::HttpStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Request { request: _, consumed: _ } |
        T::Error { 0: _ } => {} } let _ = (); }
    use raftkv::protocol::http1::PLAIN_TEXT as _;
    { use raftkv::protocol::http1::Request as T; match any::<T>() { T { path: _, query: _, host: _, is_head: _, body: _, connection: _,
        credentials: _, token: _ } => {} } let _ = (T::new, T::is_probe, ); }
    { use raftkv::protocol::http1::Response as T; match any::<T>() { T { status: _, content_type: _, policy: _, body: _ } => {} } let _ =
        (T::encode, ); }
    { use raftkv::protocol::http1::Status as T; match any::<T>() { T::Ok {  } | T::BadRequest {  } | T::Unauthorized {  } | T::Forbidden {
        } | T::NotFound {  } | T::MethodNotAllowed {  } | T::UriTooLong {  } | T::ContentTooLarge {  } | T::UnsupportedMediaType {  } |
        T::Misdirected {  } | T::HeadTooLarge {  } | T::Unavailable {  } | T::UpgradeRequired {  } => {} } let _ = (); }
    use raftkv::protocol::http1::authorization as _;
    use raftkv::protocol::http1::exposition as _;
    { use raftkv::protocol::http1::exposition::Buckets as T; match any::<T>() { T { bounds: _, counts: _, count: _, sum: _ } => {} } let _ =
        (); }
    use raftkv::protocol::http1::exposition::CONTENT_TYPE as _;
    { use raftkv::protocol::http1::exposition::Decimal as T; match any::<T>() { T { .. } => {} } let _ = (T::whole, T::seconds, ); }
    { use raftkv::protocol::http1::exposition::Exposition as T; match any::<T>() { T { .. } => {} } let _ = (T::info, T::histogram,
        T::into_bytes, ); }
    use raftkv::protocol::http1::histogram as _;
    use raftkv::protocol::http1::histogram::BUCKETS as _;
    use raftkv::protocol::http1::histogram::BYTES as _;
    use raftkv::protocol::http1::histogram::ENTRIES as _;
    { use raftkv::protocol::http1::histogram::Histogram as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::observe, T::buckets,
        ); }
    use raftkv::protocol::http1::histogram::SECONDS as _;
    use raftkv::protocol::http1::is_request as _;
    use raftkv::protocol::http1::next_request as _;
    use raftkv::protocol::http1::parts_of_response as _;
    use raftkv::protocol::http1::put_chunk as _;
    use raftkv::protocol::http1::put_error as _;
    use raftkv::protocol::http1::put_json_head as _;
    use raftkv::protocol::http1::put_refusal as _;
    use raftkv::protocol::http2 as _;
    use raftkv::protocol::http2::HEADERS_BYTES_MAX as _;
    use raftkv::protocol::http2::HEADER_TABLE_BYTES_MAX as _;
    { use raftkv::protocol::http2::Http2 as T; match any::<T>() { T { .. } => {} } let _ = (T::answer_ping, T::respond, T::send, T::finish,
        T::reset, T::push, T::unsent, T::unsent_of, T::new, T::take, T::is_open, T::streams, T::go_away, ); }
    { use raftkv::protocol::http2::Http2Error as T; match any::<T>() { T::NoError {  } | T::ProtocolError {  } | T::InternalError {  } |
        T::FlowControlError {  } | T::StreamClosed {  } | T::FrameSizeError {  } | T::RefusedStream {  } | T::Cancel {  } |
        T::CompressionError {  } | T::EnhanceYourCalm {  } => {} } let _ = (); }
    { use raftkv::protocol::http2::Http2Event as T; match any::<T>() { T::Request { stream: _, head: _, is_end: _ } | T::Data { stream: _,
        bytes: _, is_end: _ } | T::Reset { stream: _ } | T::Ping {  } => {} } let _ = (); }
    { use raftkv::protocol::http2::Http2Step as T; match any::<T>() { T::NeedMore {  } | T::Taken { consumed: _, event: _ } | T::Close { 0:
        _ } => {} } let _ = (); }
    use raftkv::protocol::http2::IDLE_FRAMES_MAX as _;
    use raftkv::protocol::http2::PREFACE as _;
    use raftkv::protocol::http2::RESETS_MAX as _;
    { use raftkv::protocol::http2::RequestHead as T; match any::<T>() { T { method: _, path: _, authority: _, .. } => {} } let _ =
        (T::header, ); }
    use raftkv::protocol::http2::STREAMS_MAX as _;
    use raftkv::protocol::http2::StreamId as _;
    use raftkv::protocol::http2::UNSENT_BYTES_MAX as _;
    { use raftkv::protocol::http::AfterAnswer as T; match any::<T>() { T::Close {  } | T::Keep {  } | T::KeepAlive {  } => {} } let _ = ();
        }
    use raftkv::protocol::http::CONTINUE as _;
    { use raftkv::protocol::http::Connection as T; match any::<T>() { T::Close {  } | T::Keep {  } | T::KeepAlive {  } => {} } let _ = (); }
    use raftkv::protocol::http::HEAD_BYTES_MAX as _;
    { use raftkv::protocol::http::HttpBody as T; match any::<T>() { T { bytes: _, is_json: _, is_expected: _ } => {} } let _ = (); }
    { use raftkv::protocol::http::HttpRequest as T; match any::<T>() { T { path: _, query: _, host: _, is_head: _, body: _, connection: _,
        credentials: _, token: _ } => {} } let _ = (T::new, T::is_probe, ); }
    { use raftkv::protocol::http::HttpStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Request { request: _, consumed: _ } |
        T::Error { 0: _ } => {} } let _ = (); }
    use raftkv::protocol::http::PLAIN_TEXT as _;
    { use raftkv::protocol::http::Request as T; match any::<T>() { T { path: _, query: _, host: _, is_head: _, body: _, connection: _,
        credentials: _, token: _ } => {} } let _ = (T::new, T::is_probe, ); }
    { use raftkv::protocol::http::Response as T; match any::<T>() { T { status: _, content_type: _, policy: _, body: _ } => {} } let _ =
        (T::encode, ); }
    { use raftkv::protocol::http::Status as T; match any::<T>() { T::Ok {  } | T::BadRequest {  } | T::Unauthorized {  } | T::Forbidden {  }
        | T::NotFound {  } | T::MethodNotAllowed {  } | T::UriTooLong {  } | T::ContentTooLarge {  } | T::UnsupportedMediaType {  } |
        T::Misdirected {  } | T::HeadTooLarge {  } | T::Unavailable {  } | T::UpgradeRequired {  } => {} } let _ = (); }
    use raftkv::protocol::http::authorization as _;
    use raftkv::protocol::http::exposition as _;
    { use raftkv::protocol::http::exposition::Buckets as T; match any::<T>() { T { bounds: _, counts: _, count: _, sum: _ } => {} } let _ =
        (); }
    use raftkv::protocol::http::exposition::CONTENT_TYPE as _;
    { use raftkv::protocol::http::exposition::Decimal as T; match any::<T>() { T { .. } => {} } let _ = (T::whole, T::seconds, ); }
    { use raftkv::protocol::http::exposition::Exposition as T; match any::<T>() { T { .. } => {} } let _ = (T::info, T::histogram,
        T::into_bytes, ); }
    use raftkv::protocol::http::histogram as _;
    use raftkv::protocol::http::histogram::BUCKETS as _;
    use raftkv::protocol::http::histogram::BYTES as _;
    use raftkv::protocol::http::histogram::ENTRIES as _;
    { use raftkv::protocol::http::histogram::Histogram as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::observe, T::buckets, );
        }
    use raftkv::protocol::http::histogram::SECONDS as _;
    use raftkv::protocol::http::is_request as _;
    use raftkv::protocol::http::next_request as _;
    use raftkv::protocol::http::parts_of_response as _;
    use raftkv::protocol::http::put_chunk as _;
    use raftkv::protocol::http::put_error as _;
    use raftkv::protocol::http::put_json_head as _;
    use raftkv::protocol::http::put_refusal as _;
    use raftkv::protocol::peer as _;
    use raftkv::protocol::peer::NUMBER_MAX as _;
    use raftkv::protocol::peer::decode as _;
    use raftkv::protocol::peer::encode as _;
    use raftkv::protocol::peer_frame_bytes_max as _;
    use raftkv::protocol::proof as _;
    { use raftkv::protocol::proof::Greetings as T; match any::<T>() { T { hello: _, welcome: _, has_dialled: _ } => {} } let _ = (); }
    use raftkv::protocol::proof::NONCE_BYTES as _;
    use raftkv::protocol::proof::Nonce as _;
    { use raftkv::protocol::proof::Proof as T; match any::<T>() { T { .. } => {} } let _ = (T::encode, T::decode, ); }
    use raftkv::protocol::proof::SECRETS_MAX as _;
    use raftkv::protocol::proof::SECRET_BYTES_MIN as _;
    { use raftkv::protocol::proof::Secrets as T; match any::<T>() { T { .. } => {} } let _ = (T::parse, T::count, T::prove, T::accept, ); }
    use raftkv::protocol::redis as _;
    { use raftkv::protocol::redis::AllowedCommands as T; match any::<T>() { T { .. } => {} } let _ = (T::check, T::SUBSCRIBED, T::STREAMING,
        ); }
    use raftkv::protocol::redis::CHANNEL_BYTES_MAX as _;
    use raftkv::protocol::redis::CLIENT_HELP as _;
    { use raftkv::protocol::redis::Caching as T; match any::<T>() { T::All {  } | T::OptIn {  } | T::OptOut {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::ClientCommand as T; match any::<T>() { T::Id {  } | T::Info {  } | T::List { 0: _ } | T::Kill { 0: _ } |
        T::KillAt { 0: _ } | T::Unblock {  } | T::GetName {  } | T::SetName { 0: _ } | T::SetLibraryName { 0: _ } | T::SetLibraryVersion {
        0: _ } | T::NoEvict { 0: _ } | T::NoTouch { 0: _ } | T::Replies { 0: _ } | T::Tracking { 0: _ } | T::TrackingInfo {  } | T::Cache {
        0: _ } | T::GetRedirection {  } | T::Help {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::ClientKind as T; match any::<T>() { T::Normal {  } | T::PubSub {  } | T::Node {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::Clients as T; match any::<T>() { T { ids: _, address: _, local_address: _, kind: _, user: _, age_min: _,
        not_me: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::CommandQuery as T; match any::<T>() { T::Count {  } | T::List { 0: _ } | T::Keys { 0: _ } | T::Info { 0:
        _ } | T::Docs { 0: _ } => {} } let _ = (T::put_reply, ); }
    { use raftkv::protocol::redis::ConfigQuery as T; match any::<T>() { T::Get { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::Edit as T; match any::<T>() { T { .. } => {} } let _ = (T::bytes, T::read, T::go_on, ); }
    { use raftkv::protocol::redis::Edited as T; match any::<T>() { T::Reply { 0: _ } | T::Write { request: _, reply: _ } => {} } let _ = ();
        }
    { use raftkv::protocol::redis::Greeting as T; match any::<T>() { T { version: _, name: _, credentials: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::LeaseReply as T; match any::<T>() { T::Left {  } | T::WithKeys {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::Notifications as T; match any::<T>() { T { .. } => {} } let _ = (); }
    use raftkv::protocol::redis::PUBSUB_HELP as _;
    { use raftkv::protocol::redis::Planned as T; match any::<T>() { T::Ready { 0: _ } | T::Step { 0: _ } => {} } let _ = (T::put_ready, ); }
    { use raftkv::protocol::redis::PubSubQuery as T; match any::<T>() { T::Channels { 0: _ } | T::Counts { 0: _ } | T::Patterns {  } |
        T::Help {  } => {} } let _ = (); }
    use raftkv::protocol::redis::Published as _;
    use raftkv::protocol::redis::REDIS_VERSION as _;
    { use raftkv::protocol::redis::RaftQuery as T; match any::<T>() { T::Status {  } | T::Leader {  } | T::Members {  } | T::Cluster {  } |
        T::Expect { 0: _ } | T::Help {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::Replies as T; match any::<T>() { T::On {  } | T::Off {  } | T::SkipNext {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::Reply as T; match any::<T>() { T { shape: _, version: _ } => {} } let _ = (); }
    use raftkv::protocol::redis::SENTINEL_CHANNELS as _;
    use raftkv::protocol::redis::SPECS as _;
    { use raftkv::protocol::redis::ScriptCall as T; match any::<T>() { T { script: _, keys: _, arguments: _, may_write: _, request: _ } =>
        {} } let _ = (T::bytes, ); }
    { use raftkv::protocol::redis::ScriptName as T; match any::<T>() { T::Text { 0: _ } | T::Hash { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::ScriptQuery as T; match any::<T>() { T::Load { 0: _ } | T::Exists { 0: _ } | T::Flush {  } | T::Kill {  }
        => {} } let _ = (); }
    { use raftkv::protocol::redis::SentinelQuery as T; match any::<T>() { T::MasterAddress { 0: _ } | T::Masters {  } | T::Master { 0: _ } |
        T::Replicas { 0: _ } | T::Sentinels { 0: _ } | T::CheckQuorum { 0: _ } | T::MyId {  } => {} } let _ = (); }
    { use raftkv::protocol::redis::Shape as T; match any::<T>() { T::Plain {  } | T::OkOrNull {  } | T::Flag {  } | T::Old {  } | T::Count {
        } | T::Length {  } | T::Type {  } | T::First {  } | T::Scan {  } | T::Page { 0: _ } | T::KeyCount {  } | T::Time { 0: _ } | T::Lease
        { 0: _ } | T::Part { 0: _ } | T::Lcs { 0: _ } | T::Number { 0: _ } | T::Memory { 0: _ } | T::Committed {  } => {} } let _ =
        (T::work, ); }
    { use raftkv::protocol::redis::Spec as T; match any::<T>() { T { verb: _, name: _, usage: _, summary: _, arguments: _, keys: _, .. } =>
        {} } let _ = (T::has_subcommands, T::keys_in, T::put_info, T::put_docs, ); }
    { use raftkv::protocol::redis::Subscribe as T; match any::<T>() { T { by_pattern: _, wanted: _, names: _ } => {} } let _ = (T::verb, );
        }
    { use raftkv::protocol::redis::TextCommand as T; match any::<T>() { T::Ask { request: _, shape: _ } | T::Edit { 0: _ } | T::Script { 0:
        _ } | T::Scripts { 0: _ } | T::Scan { cursor: _, range: _ } | T::Ping { 0: _ } | T::Echo { 0: _ } | T::Info { sections: _ } |
        T::Help {  } | T::Ok {  } | T::Quit {  } | T::Reset {  } | T::Hello { 0: _ } | T::Auth { 0: _ } | T::Acl { 0: _ } | T::Client { 0: _
        } | T::ReadOnly { 0: _ } | T::Wait {  } | T::Time {  } | T::Config { 0: _ } | T::Commands { 0: _ } | T::Word { 0: _ } | T::Multi {
        } | T::Exec { 0: _ } | T::Discard {  } | T::Watch { 0: _ } | T::Unwatch {  } | T::Why {  } | T::Raft { 0: _ } | T::Changes { prefix:
        _, from: _ } | T::Subscribe { 0: _ } | T::Publish { channel: _, message: _ } | T::PubSub { 0: _ } | T::Sentinel { 0: _ } | T::Role {
        } | T::Error { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::Time as T; match any::<T>() { T { is_left: _, in_seconds: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::Verb as T; match any::<T>() { T::Set {  } | T::SetNx {  } | T::SetEx {  } | T::PSetEx {  } | T::GetSet {
        } | T::GetDel {  } | T::GetEx {  } | T::Expire {  } | T::PExpire {  } | T::ExpireAt {  } | T::PExpireAt {  } | T::Ttl {  } | T::PTtl
        {  } | T::ExpireTime {  } | T::PExpireTime {  } | T::Stat {  } | T::Persist {  } | T::Lease {  } | T::FlushAll {  } | T::Function {
        } | T::Eval {  } | T::EvalSha {  } | T::EvalRo {  } | T::EvalShaRo {  } | T::Script {  } | T::Multi {  } | T::Exec {  } | T::Discard
        {  } | T::Watch {  } | T::Unwatch {  } | T::Session {  } | T::Get {  } | T::MGet {  } | T::MSet {  } | T::MSetNx {  } | T::StrLen {
        } | T::Append {  } | T::GetRange {  } | T::SetRange {  } | T::GetBit {  } | T::SetBit {  } | T::BitCount {  } | T::Lcs {  } |
        T::IncrByFloat {  } | T::Rename {  } | T::RenameNx {  } | T::Copy {  } | T::Touch {  } | T::Object {  } | T::Memory {  } | T::Exists
        {  } | T::Type {  } | T::Keys {  } | T::Scan {  } | T::RandomKey {  } | T::Range {  } | T::Del {  } | T::DelIfEq {  } | T::Cas {  }
        | T::Incr {  } | T::Decr {  } | T::IncrBy {  } | T::DecrBy {  } | T::DbSize {  } | T::Digest {  } | T::Info {  } | T::Why {  } |
        T::Raft {  } | T::Wait {  } | T::Time {  } | T::Config {  } | T::Command {  } | T::Help {  } | T::Ping {  } | T::Echo {  } |
        T::Hello {  } | T::Auth {  } | T::Acl {  } | T::Select {  } | T::Client {  } | T::ReadOnly {  } | T::ReadWrite {  } | T::Reset {  }
        | T::Quit {  } | T::Changes {  } | T::Subscribe {  } | T::PSubscribe {  } | T::Unsubscribe {  } | T::PUnsubscribe {  } | T::Publish
        {  } | T::PubSub {  } | T::Role {  } | T::Sentinel {  } | T::Word { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::Word as T; match any::<T>() { T::Ruok {  } | T::Srvr {  } | T::Mntr {  } | T::Isro {  } => {} } let _ =
        (); }
    use raftkv::protocol::redis::answer_to_resp as _;
    use raftkv::protocol::redis::help as _;
    use raftkv::protocol::redis::look_up as _;
    use raftkv::protocol::redis::markdown_table as _;
    use raftkv::protocol::redis::names as _;
    use raftkv::protocol::redis::other_protocol as _;
    use raftkv::protocol::redis::parse as _;
    use raftkv::protocol::redis::parse_as as _;
    use raftkv::protocol::redis::raft_help as _;
    use raftkv::protocol::redis::resp as _;
    use raftkv::protocol::redis::resp::ARGUMENTS_MAX as _;
    use raftkv::protocol::redis::resp::CRLF as _;
    use raftkv::protocol::redis::resp::INLINE_BYTES_MAX as _;
    use raftkv::protocol::redis::resp::MULTIBULK_COUNT_MAX as _;
    { use raftkv::protocol::redis::resp::ProtocolError as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::redis::resp::SkipCommand as T; match any::<T>() { T { .. } => {} } let _ = (T::is_done, T::advance, ); }
    { use raftkv::protocol::redis::resp::TextLimits as T; match any::<T>() { T { arguments_max: _, argument_bytes_max: _, command_bytes_max:
        _, inline_bytes_max: _ } => {} } let _ = (T::new, T::inbox_bytes_min, ); }
    { use raftkv::protocol::redis::resp::TextStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Command { args: _, consumed: _ }
        | T::Empty { consumed: _ } | T::Oversized { error: _, consumed: _, skip: _ } | T::Error { 0: _ } | T::CrossProtocol {  } => {} } let
        _ = (); }
    { use raftkv::protocol::redis::resp::Version as T; match any::<T>() { T::Resp2 {  } | T::Resp3 {  } => {} } let _ = (); }
    use raftkv::protocol::redis::resp::error_reply as _;
    use raftkv::protocol::redis::resp::is_error as _;
    use raftkv::protocol::redis::resp::keys_to_get as _;
    use raftkv::protocol::redis::resp::next_command as _;
    use raftkv::protocol::redis::resp::parse_i64 as _;
    use raftkv::protocol::redis::resp::put_array as _;
    use raftkv::protocol::redis::resp::put_bulk as _;
    use raftkv::protocol::redis::resp::put_error as _;
    use raftkv::protocol::redis::resp::put_integer as _;
    use raftkv::protocol::redis::resp::put_lines as _;
    use raftkv::protocol::redis::resp::put_map as _;
    use raftkv::protocol::redis::resp::put_null as _;
    use raftkv::protocol::redis::resp::put_push as _;
    use raftkv::protocol::redis::resp::put_set as _;
    use raftkv::protocol::redis::resp::put_simple as _;
    use raftkv::protocol::redis::resp::put_text as _;
    use raftkv::protocol::redis::store_request as _;
    use raftkv::protocol::redis::transaction as _;
    use raftkv::protocol::redis::transaction_once as _;
    use raftkv::protocol::redis::transaction_to_resp as _;
    use raftkv::protocol::redis::watch_step as _;
    use raftkv::protocol::resp as _;
    use raftkv::protocol::resp::ARGUMENTS_MAX as _;
    use raftkv::protocol::resp::CRLF as _;
    use raftkv::protocol::resp::INLINE_BYTES_MAX as _;
    use raftkv::protocol::resp::MULTIBULK_COUNT_MAX as _;
    { use raftkv::protocol::resp::ProtocolError as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::resp::SkipCommand as T; match any::<T>() { T { .. } => {} } let _ = (T::is_done, T::advance, ); }
    { use raftkv::protocol::resp::TextLimits as T; match any::<T>() { T { arguments_max: _, argument_bytes_max: _, command_bytes_max: _,
        inline_bytes_max: _ } => {} } let _ = (T::new, T::inbox_bytes_min, ); }
    { use raftkv::protocol::resp::TextStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Command { args: _, consumed: _ } |
        T::Empty { consumed: _ } | T::Oversized { error: _, consumed: _, skip: _ } | T::Error { 0: _ } | T::CrossProtocol {  } => {} } let _
        = (); }
    { use raftkv::protocol::resp::Version as T; match any::<T>() { T::Resp2 {  } | T::Resp3 {  } => {} } let _ = (); }
    use raftkv::protocol::resp::error_reply as _;
    use raftkv::protocol::resp::is_error as _;
    use raftkv::protocol::resp::keys_to_get as _;
    use raftkv::protocol::resp::next_command as _;
    use raftkv::protocol::resp::parse_i64 as _;
    use raftkv::protocol::resp::put_array as _;
    use raftkv::protocol::resp::put_bulk as _;
    use raftkv::protocol::resp::put_error as _;
    use raftkv::protocol::resp::put_integer as _;
    use raftkv::protocol::resp::put_lines as _;
    use raftkv::protocol::resp::put_map as _;
    use raftkv::protocol::resp::put_null as _;
    use raftkv::protocol::resp::put_push as _;
    use raftkv::protocol::resp::put_set as _;
    use raftkv::protocol::resp::put_simple as _;
    use raftkv::protocol::resp::put_text as _;
    use raftkv::protocol::sniff as _;
    { use raftkv::protocol::sniff::Sniffed as T; match any::<T>() { T::NeedMore {  } | T::Binary {  } | T::Text {  } | T::Http {  } |
        T::Http2 {  } | T::Refused { 0: _ } => {} } let _ = (); }
    use raftkv::protocol::sniff::sniff as _;
    use raftkv::protocol::text as _;
    { use raftkv::protocol::text::AllowedCommands as T; match any::<T>() { T { .. } => {} } let _ = (T::check, T::SUBSCRIBED, T::STREAMING,
        ); }
    use raftkv::protocol::text::CHANNEL_BYTES_MAX as _;
    use raftkv::protocol::text::CLIENT_HELP as _;
    { use raftkv::protocol::text::Caching as T; match any::<T>() { T::All {  } | T::OptIn {  } | T::OptOut {  } => {} } let _ = (); }
    { use raftkv::protocol::text::ClientCommand as T; match any::<T>() { T::Id {  } | T::Info {  } | T::List { 0: _ } | T::Kill { 0: _ } |
        T::KillAt { 0: _ } | T::Unblock {  } | T::GetName {  } | T::SetName { 0: _ } | T::SetLibraryName { 0: _ } | T::SetLibraryVersion {
        0: _ } | T::NoEvict { 0: _ } | T::NoTouch { 0: _ } | T::Replies { 0: _ } | T::Tracking { 0: _ } | T::TrackingInfo {  } | T::Cache {
        0: _ } | T::GetRedirection {  } | T::Help {  } => {} } let _ = (); }
    { use raftkv::protocol::text::ClientKind as T; match any::<T>() { T::Normal {  } | T::PubSub {  } | T::Node {  } => {} } let _ = (); }
    { use raftkv::protocol::text::Clients as T; match any::<T>() { T { ids: _, address: _, local_address: _, kind: _, user: _, age_min: _,
        not_me: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::CommandQuery as T; match any::<T>() { T::Count {  } | T::List { 0: _ } | T::Keys { 0: _ } | T::Info { 0: _
        } | T::Docs { 0: _ } => {} } let _ = (T::put_reply, ); }
    { use raftkv::protocol::text::ConfigQuery as T; match any::<T>() { T::Get { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::Edit as T; match any::<T>() { T { .. } => {} } let _ = (T::bytes, T::read, T::go_on, ); }
    { use raftkv::protocol::text::Edited as T; match any::<T>() { T::Reply { 0: _ } | T::Write { request: _, reply: _ } => {} } let _ = ();
        }
    { use raftkv::protocol::text::Greeting as T; match any::<T>() { T { version: _, name: _, credentials: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::LeaseReply as T; match any::<T>() { T::Left {  } | T::WithKeys {  } => {} } let _ = (); }
    { use raftkv::protocol::text::Notifications as T; match any::<T>() { T { .. } => {} } let _ = (); }
    use raftkv::protocol::text::PUBSUB_HELP as _;
    { use raftkv::protocol::text::Planned as T; match any::<T>() { T::Ready { 0: _ } | T::Step { 0: _ } => {} } let _ = (T::put_ready, ); }
    { use raftkv::protocol::text::PubSubQuery as T; match any::<T>() { T::Channels { 0: _ } | T::Counts { 0: _ } | T::Patterns {  } |
        T::Help {  } => {} } let _ = (); }
    use raftkv::protocol::text::Published as _;
    use raftkv::protocol::text::REDIS_VERSION as _;
    { use raftkv::protocol::text::RaftQuery as T; match any::<T>() { T::Status {  } | T::Leader {  } | T::Members {  } | T::Cluster {  } |
        T::Expect { 0: _ } | T::Help {  } => {} } let _ = (); }
    { use raftkv::protocol::text::Replies as T; match any::<T>() { T::On {  } | T::Off {  } | T::SkipNext {  } => {} } let _ = (); }
    { use raftkv::protocol::text::Reply as T; match any::<T>() { T { shape: _, version: _ } => {} } let _ = (); }
    use raftkv::protocol::text::SENTINEL_CHANNELS as _;
    use raftkv::protocol::text::SPECS as _;
    { use raftkv::protocol::text::ScriptCall as T; match any::<T>() { T { script: _, keys: _, arguments: _, may_write: _, request: _ } => {}
        } let _ = (T::bytes, ); }
    { use raftkv::protocol::text::ScriptName as T; match any::<T>() { T::Text { 0: _ } | T::Hash { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::ScriptQuery as T; match any::<T>() { T::Load { 0: _ } | T::Exists { 0: _ } | T::Flush {  } | T::Kill {  }
        => {} } let _ = (); }
    { use raftkv::protocol::text::SentinelQuery as T; match any::<T>() { T::MasterAddress { 0: _ } | T::Masters {  } | T::Master { 0: _ } |
        T::Replicas { 0: _ } | T::Sentinels { 0: _ } | T::CheckQuorum { 0: _ } | T::MyId {  } => {} } let _ = (); }
    { use raftkv::protocol::text::Shape as T; match any::<T>() { T::Plain {  } | T::OkOrNull {  } | T::Flag {  } | T::Old {  } | T::Count {
        } | T::Length {  } | T::Type {  } | T::First {  } | T::Scan {  } | T::Page { 0: _ } | T::KeyCount {  } | T::Time { 0: _ } | T::Lease
        { 0: _ } | T::Part { 0: _ } | T::Lcs { 0: _ } | T::Number { 0: _ } | T::Memory { 0: _ } | T::Committed {  } => {} } let _ =
        (T::work, ); }
    { use raftkv::protocol::text::Spec as T; match any::<T>() { T { verb: _, name: _, usage: _, summary: _, arguments: _, keys: _, .. } =>
        {} } let _ = (T::has_subcommands, T::keys_in, T::put_info, T::put_docs, ); }
    { use raftkv::protocol::text::Subscribe as T; match any::<T>() { T { by_pattern: _, wanted: _, names: _ } => {} } let _ = (T::verb, ); }
    { use raftkv::protocol::text::TextCommand as T; match any::<T>() { T::Ask { request: _, shape: _ } | T::Edit { 0: _ } | T::Script { 0: _
        } | T::Scripts { 0: _ } | T::Scan { cursor: _, range: _ } | T::Ping { 0: _ } | T::Echo { 0: _ } | T::Info { sections: _ } | T::Help
        {  } | T::Ok {  } | T::Quit {  } | T::Reset {  } | T::Hello { 0: _ } | T::Auth { 0: _ } | T::Acl { 0: _ } | T::Client { 0: _ } |
        T::ReadOnly { 0: _ } | T::Wait {  } | T::Time {  } | T::Config { 0: _ } | T::Commands { 0: _ } | T::Word { 0: _ } | T::Multi {  } |
        T::Exec { 0: _ } | T::Discard {  } | T::Watch { 0: _ } | T::Unwatch {  } | T::Why {  } | T::Raft { 0: _ } | T::Changes { prefix: _,
        from: _ } | T::Subscribe { 0: _ } | T::Publish { channel: _, message: _ } | T::PubSub { 0: _ } | T::Sentinel { 0: _ } | T::Role {  }
        | T::Error { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::Time as T; match any::<T>() { T { is_left: _, in_seconds: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::Verb as T; match any::<T>() { T::Set {  } | T::SetNx {  } | T::SetEx {  } | T::PSetEx {  } | T::GetSet {
        } | T::GetDel {  } | T::GetEx {  } | T::Expire {  } | T::PExpire {  } | T::ExpireAt {  } | T::PExpireAt {  } | T::Ttl {  } | T::PTtl
        {  } | T::ExpireTime {  } | T::PExpireTime {  } | T::Stat {  } | T::Persist {  } | T::Lease {  } | T::FlushAll {  } | T::Function {
        } | T::Eval {  } | T::EvalSha {  } | T::EvalRo {  } | T::EvalShaRo {  } | T::Script {  } | T::Multi {  } | T::Exec {  } | T::Discard
        {  } | T::Watch {  } | T::Unwatch {  } | T::Session {  } | T::Get {  } | T::MGet {  } | T::MSet {  } | T::MSetNx {  } | T::StrLen {
        } | T::Append {  } | T::GetRange {  } | T::SetRange {  } | T::GetBit {  } | T::SetBit {  } | T::BitCount {  } | T::Lcs {  } |
        T::IncrByFloat {  } | T::Rename {  } | T::RenameNx {  } | T::Copy {  } | T::Touch {  } | T::Object {  } | T::Memory {  } | T::Exists
        {  } | T::Type {  } | T::Keys {  } | T::Scan {  } | T::RandomKey {  } | T::Range {  } | T::Del {  } | T::DelIfEq {  } | T::Cas {  }
        | T::Incr {  } | T::Decr {  } | T::IncrBy {  } | T::DecrBy {  } | T::DbSize {  } | T::Digest {  } | T::Info {  } | T::Why {  } |
        T::Raft {  } | T::Wait {  } | T::Time {  } | T::Config {  } | T::Command {  } | T::Help {  } | T::Ping {  } | T::Echo {  } |
        T::Hello {  } | T::Auth {  } | T::Acl {  } | T::Select {  } | T::Client {  } | T::ReadOnly {  } | T::ReadWrite {  } | T::Reset {  }
        | T::Quit {  } | T::Changes {  } | T::Subscribe {  } | T::PSubscribe {  } | T::Unsubscribe {  } | T::PUnsubscribe {  } | T::Publish
        {  } | T::PubSub {  } | T::Role {  } | T::Sentinel {  } | T::Word { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::Word as T; match any::<T>() { T::Ruok {  } | T::Srvr {  } | T::Mntr {  } | T::Isro {  } => {} } let _ =
        (); }
    use raftkv::protocol::text::answer_to_resp as _;
    use raftkv::protocol::text::help as _;
    use raftkv::protocol::text::look_up as _;
    use raftkv::protocol::text::markdown_table as _;
    use raftkv::protocol::text::names as _;
    use raftkv::protocol::text::other_protocol as _;
    use raftkv::protocol::text::parse as _;
    use raftkv::protocol::text::parse_as as _;
    use raftkv::protocol::text::raft_help as _;
    use raftkv::protocol::text::resp as _;
    use raftkv::protocol::text::resp::ARGUMENTS_MAX as _;
    use raftkv::protocol::text::resp::CRLF as _;
    use raftkv::protocol::text::resp::INLINE_BYTES_MAX as _;
    use raftkv::protocol::text::resp::MULTIBULK_COUNT_MAX as _;
    { use raftkv::protocol::text::resp::ProtocolError as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    { use raftkv::protocol::text::resp::SkipCommand as T; match any::<T>() { T { .. } => {} } let _ = (T::is_done, T::advance, ); }
    { use raftkv::protocol::text::resp::TextLimits as T; match any::<T>() { T { arguments_max: _, argument_bytes_max: _, command_bytes_max:
        _, inline_bytes_max: _ } => {} } let _ = (T::new, T::inbox_bytes_min, ); }
    { use raftkv::protocol::text::resp::TextStep as T; match any::<T>() { T::NeedMore { at_least: _ } | T::Command { args: _, consumed: _ }
        | T::Empty { consumed: _ } | T::Oversized { error: _, consumed: _, skip: _ } | T::Error { 0: _ } | T::CrossProtocol {  } => {} } let
        _ = (); }
    { use raftkv::protocol::text::resp::Version as T; match any::<T>() { T::Resp2 {  } | T::Resp3 {  } => {} } let _ = (); }
    use raftkv::protocol::text::resp::error_reply as _;
    use raftkv::protocol::text::resp::is_error as _;
    use raftkv::protocol::text::resp::keys_to_get as _;
    use raftkv::protocol::text::resp::next_command as _;
    use raftkv::protocol::text::resp::parse_i64 as _;
    use raftkv::protocol::text::resp::put_array as _;
    use raftkv::protocol::text::resp::put_bulk as _;
    use raftkv::protocol::text::resp::put_error as _;
    use raftkv::protocol::text::resp::put_integer as _;
    use raftkv::protocol::text::resp::put_lines as _;
    use raftkv::protocol::text::resp::put_map as _;
    use raftkv::protocol::text::resp::put_null as _;
    use raftkv::protocol::text::resp::put_push as _;
    use raftkv::protocol::text::resp::put_set as _;
    use raftkv::protocol::text::resp::put_simple as _;
    use raftkv::protocol::text::resp::put_text as _;
    use raftkv::protocol::text::store_request as _;
    use raftkv::protocol::text::transaction as _;
    use raftkv::protocol::text::transaction_once as _;
    use raftkv::protocol::text::transaction_to_resp as _;
    use raftkv::protocol::text::watch_step as _;
    use raftkv::raft as _;
    { use raftkv::raft::AppendOutcome as T; match any::<T>() { T::Accepted { match_index: _ } | T::Rejected { prev_log_index: _, hint_index:
        _, hint_term: _, lost_entries: _ } => {} } let _ = (); }
    { use raftkv::raft::Bytes as T; match any::<T>() { T { .. } => {} } let _ = (T::part_of, T::detach, T::make_mut, ); }
    use raftkv::raft::CLOCK_DRIFT_PERCENT_MAX as _;
    { use raftkv::raft::Change as T; match any::<T>() { T::AddLearner { id: _, name: _, address: _, replaces: _ } | T::Promote { id: _ } |
        T::Remove { id: _ } | T::Agree { level: _ } => {} } let _ = (); }
    { use raftkv::raft::ChangeError as T; match any::<T>() { T::NotLeader {  } | T::TermNotBegun {  } | T::UnderWay {  } | T::HandingOver {
        } | T::AlreadyMember {  } | T::WasRemoved {  } | T::NotAMember {  } | T::AlreadyVoter {  } | T::NotCaughtUp {  } |
        T::WouldLoseQuorum {  } | T::TooMany {  } => {} } let _ = (); }
    { use raftkv::raft::Config as T; match any::<T>() { T { id: _, voters: _, heartbeat_ticks: _, election_ticks_min: _, election_ticks_max:
        _, append_bytes_max: _, inflight_messages_max: _, inflight_bytes_max: _, uncommitted_bytes_max: _, seed: _ } => {} } let _ = (); }
    { use raftkv::raft::ConfirmedRead as T; match any::<T>() { T { id: _, index: _ } => {} } let _ = (); }
    { use raftkv::raft::Contradiction as T; match any::<T>() { T { term: _, known: _, claims: _ } => {} } let _ = (); }
    { use raftkv::raft::Distrust as T; match any::<T>() { T::Contradiction { 0: _ } | T::TermJump { own: _, theirs: _ } | T::IndexJump {
        own: _, theirs: _ } | T::NeverSent {  } | T::Stranger {  } | T::OtherCluster {  } | T::Committed { index: _ } | T::Members { index:
        _ } | T::Unreadable { index: _, cause: _ } | T::Snapshot { index: _, cause: _ } => {} } let _ = (); }
    { use raftkv::raft::Elections as T; match any::<T>() { T { begun: _, won: _ } => {} } let _ = (); }
    { use raftkv::raft::Entry as T; match any::<T>() { T { term: _, index: _, payload: _ } => {} } let _ = (T::OVERHEAD_BYTES,
        T::cost_bytes, ); }
    { use raftkv::raft::Evicted as T; match any::<T>() { T { last: _, terms: _, members: _ } => {} } let _ = (); }
    use raftkv::raft::FOUNDING_TERM as _;
    { use raftkv::raft::HandoverError as T; match any::<T>() { T::NotLeader {  } | T::UnderWay {  } | T::NotAVoter {  } | T::Silent {  } =>
        {} } let _ = (); }
    { use raftkv::raft::HardState as T; match any::<T>() { T { term: _, voted_for: _ } => {} } let _ = (); }
    use raftkv::raft::INDEX_JUMP_MAX as _;
    use raftkv::raft::INDEX_MAX as _;
    use raftkv::raft::Index as _;
    { use raftkv::raft::Log as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::restore, T::last, T::before, T::connects_to,
        T::evicted, T::compact, T::evict, T::install, T::durable_index, T::term_at, T::get, T::append, T::truncate_from, T::slice,
        T::iter_from, T::last_possible_match, T::take_unwritten, T::last_written, T::unwritten_bytes, T::has_unwritten, T::mark_durable, );
        }
    { use raftkv::raft::LogRead as T; match any::<T>() { T { to: _, term: _, first: _, last: _, bytes_max: _ } => {} } let _ = (); }
    use raftkv::raft::MEMBERS_MAX as _;
    { use raftkv::raft::Member as T; match any::<T>() { T { name: _, address: _, is_voter: _ } => {} } let _ = (); }
    { use raftkv::raft::Membership as T; match any::<T>() { T { cluster_id: _, members: _, removed: _, level: _ } => {} } let _ =
        (T::is_empty, T::voters, T::voter_count, T::is_voter, T::contains, T::was_removed, T::cost_bytes, T::numbered, T::named, ); }
    { use raftkv::raft::MembershipChange as T; match any::<T>() { T::AddLearner { id: _, name: _, address: _, replaces: _ } | T::Promote {
        id: _ } | T::Remove { id: _ } | T::Agree { level: _ } => {} } let _ = (); }
    { use raftkv::raft::Message as T; match any::<T>() { T::RequestPreVote { term: _, last_log_index: _, last_log_term: _ } |
        T::PreVoteReply { term: _, granted: _ } | T::RequestVote { term: _, last_log_index: _, last_log_term: _, by_leader: _ } |
        T::VoteReply { term: _, granted: _ } | T::AppendEntries { term: _, prev_log_index: _, prev_log_term: _, leader_commit: _, round: _,
        entries: _ } | T::AppendReply { term: _, round: _, outcome: _ } | T::InstallSnapshot { term: _, last_included_index: _,
        last_included_term: _, offset: _, data: _, done: _ } | T::SnapshotReply { term: _, last_included_index: _, last_included_term: _,
        offset: _ } | T::TimeoutNow { term: _ } => {} } let _ = (T::term, ); }
    use raftkv::raft::NUMBER_MAX as _;
    use raftkv::raft::NodeId as _;
    use raftkv::raft::PROMISE_MAX as _;
    { use raftkv::raft::Payload as T; match any::<T>() { T::Noop {  } | T::Command { 0: _ } | T::Members { 0: _ } => {} } let _ = (T::len,
        T::is_empty, ); }
    { use raftkv::raft::Position as T; match any::<T>() { T { index: _, term: _ } => {} } let _ = (); }
    { use raftkv::raft::ProposeError as T; match any::<T>() { T::NotLeader {  } | T::Overloaded {  } | T::HandingOver {  } => {} } let _ =
        (); }
    use raftkv::raft::REMOVED_MAX as _;
    { use raftkv::raft::Raft as T; match any::<T>() { T { .. } => {} } let _ = (T::peer_process_ended, T::vote_of, T::hand_over,
        T::is_handing_over, T::is_sure, T::membership, T::committed_membership, T::knows_member, T::is_founded, T::can_become,
        T::is_removed, T::membership_index, T::membership_is_committed, T::found, T::propose_change, T::has_caught_up, T::was_heard_lately,
        T::silent_ticks, T::read, T::overlap_read_rounds, T::read_index, T::read_index_for, T::enable_lease_reads, T::set_clock,
        T::take_promise_requests, T::promise, T::handle_promise, T::has_read_lease, T::has_read_lease_at, T::has_ready, T::take_ready,
        T::drop_messages, T::persisted, T::may_wait, T::take_reads, T::take_aborted_reads, T::propose, T::log_read, T::evict,
        T::log_connects_to_snapshot, T::take_forgetful, T::peer_unreachable, T::peer_connected, T::compact, T::snapshot_being_sent,
        T::snapshot_is_gone, T::is_covered, T::snapshot_received, T::install_snapshot, T::restore, T::tick, T::step, T::id, T::config,
        T::hard_state, T::term, T::commit_index, T::known_commit, T::elections, T::log, T::is_leader, T::role, T::leader, T::match_indexes,
        T::uncommitted_bytes, T::is_damaged, ); }
    { use raftkv::raft::RaftConfig as T; match any::<T>() { T { id: _, voters: _, heartbeat_ticks: _, election_ticks_min: _,
        election_ticks_max: _, append_bytes_max: _, inflight_messages_max: _, inflight_bytes_max: _, uncommitted_bytes_max: _, seed: _ } =>
        {} } let _ = (); }
    use raftkv::raft::ReadId as _;
    { use raftkv::raft::Ready as T; match any::<T>() { T { early: _, hard_state: _, entries: _, snapshot_chunks: _, snapshot_reads: _,
        log_reads: _, messages: _ } => {} } let _ = (); }
    { use raftkv::raft::Restored as T; match any::<T>() { T { hard_state: _, snapshot: _, membership: _, base: _, evicted: _, entries: _,
        lost_in_term: _ } => {} } let _ = (); }
    { use raftkv::raft::Role as T; match any::<T>() { T::Leader {  } | T::Follower {  } | T::PreCandidate {  } | T::Candidate {  } |
        T::Learner {  } | T::Waiting {  } | T::Removed {  } => {} } let _ = (T::ALL, T::name, ); }
    use raftkv::raft::Round as _;
    { use raftkv::raft::SnapshotChunk as T; match any::<T>() { T { from: _, term: _, position: _, offset: _, data: _, done: _ } => {} } let
        _ = (); }
    { use raftkv::raft::SnapshotRead as T; match any::<T>() { T { to: _, term: _, position: _, offset: _ } => {} } let _ = (); }
    use raftkv::raft::TERM_JUMP_MAX as _;
    use raftkv::raft::TERM_MAX as _;
    use raftkv::raft::Term as _;
    { use raftkv::raft::Waits as T; match any::<T>() { T { sending: _, own_disk: _ } => {} } let _ = (); }
    use raftkv::raft::node_id as _;
    use raftkv::raft::number as _;
    use raftkv::raft::payload as _;
    use raftkv::raft::payload::ADDRESS_BYTES_MAX as _;
    use raftkv::raft::payload::NAME_BYTES_MAX as _;
    use raftkv::raft::payload::put_membership as _;
    use raftkv::raft::payload::put_payload as _;
    use raftkv::raft::payload::read_membership as _;
    use raftkv::raft::payload::read_payload as _;
    use raftkv::raft::payload::read_text as _;
    use raftkv::raft::quorum as _;
    use raftkv::raft::quorum::majority as _;
    use raftkv::raft::quorum::majority_index as _;
    use raftkv::recover as _;
    use raftkv::recover::INDEX_JUMP as _;
    { use raftkv::recover::RecoverError as T; match any::<T>() { T::Wal { 0: _ } | T::Empty { name: _ } | T::Damaged { what: _ } |
        T::Unreadable { index: _, cause: _ } | T::NoCluster { name: _ } | T::NoMember { name: _, was_removed: _ } | T::OnlyMember { name: _
        } | T::NotAccepted { name: _, others: _, missing: _ } | T::NotMembers { names: _, others: _ } => {} } let _ = (); }
    { use raftkv::recover::RecoveryReport as T; match any::<T>() { T { name: _, before: _, after: _, last: _, position: _, keys: _,
        was_learner: _, notes: _ } => {} } let _ = (); }
    { use raftkv::recover::Report as T; match any::<T>() { T { name: _, before: _, after: _, last: _, position: _, keys: _, was_learner: _,
        notes: _ } => {} } let _ = (); }
    use raftkv::recover::recover as _;
    use raftkv::recover::while_running as _;
    { use raftkv::recover::while_running::Decision as T; match any::<T>() { T::Refused { 0: _ } | T::Accepted {  } | T::Stops {  } => {} }
        let _ = (); }
    use raftkv::recover::while_running::ask as _;
    use raftkv::recover::while_running::decide as _;
    use raftkv::recover::while_running::take as _;
    use raftkv::replica as _;
    use raftkv::replica::INDEX_JUMP as _;
    { use raftkv::replica::Opened as T; match any::<T>() { T { torn_bytes: _, damaged: _, notes: _ } => {} } let _ = (); }
    use raftkv::replica::Replica as _;
    { use raftkv::replica::ReplicaError as T; match any::<T>() { T::Wal { 0: _ } | T::Unreadable { 0: _ } => {} } let _ = (); }
    { use raftkv::replica::Room as T; match any::<T>() { T { free: _, needed: _ } => {} } let _ = (); }
    { use raftkv::replica::Speech as T; match any::<T>() { T::Early { 0: _ } | T::Durable { 0: _ } => {} } let _ = (); }
    { use raftkv::replica::Storage as T; match any::<T>() { T { log_bytes: _, segments: _, snapshots: _, newest_snapshot: _,
        is_taking_snapshot: _, space: _, room: _ } => {} } let _ = (); }
    use raftkv::replica::write_first_snapshot as _;
    use raftkv::script as _;
    { use raftkv::script::Done as T; match any::<T>() { T { reply: _, seen: _, steps: _, written: _, published: _ } => {} } let _ = (); }
    use raftkv::script::Host as _;
    { use raftkv::script::Inputs as T; match any::<T>() { T { keys: _, arguments: _, may_write: _, limits: _, now_ms: _ } => {} } let _ =
        (); }
    { use raftkv::script::KnownKeys as T; match any::<T>() { T::All { store: _, unapplied: _ } | T::Only { 0: _ } => {} } let _ = (); }
    { use raftkv::script::Ran as T; match any::<T>() { T::Needs { 0: _ } | T::Done { 0: _ } => {} } let _ = (); }
    use raftkv::script::SCRIPTS_BYTES_MAX as _;
    use raftkv::script::SCRIPTS_MAX as _;
    use raftkv::script::SCRIPT_MEMORY_MAX as _;
    use raftkv::script::SCRIPT_NESTING_MAX as _;
    use raftkv::script::SCRIPT_PUBLISHED_BYTES_MAX as _;
    use raftkv::script::SCRIPT_STRING_BYTES_MAX as _;
    use raftkv::script::SCRIPT_TIME_MAX as _;
    { use raftkv::script::Script as T; match any::<T>() { T { hash: _, is_release: _, .. } => {} } let _ = (T::new, ); }
    { use raftkv::script::Scripts as T; match any::<T>() { T { .. } => {} } let _ = (T::find, T::flush, T::bytes, T::load, T::run,
        T::run_in, ); }
    { use raftkv::script::Unapplied as T; match any::<T>() { T { .. } => {} } let _ = (T::look, T::get, T::add, ); }
    use raftkv::script::WrittenItem as _;
    use raftkv::script::convert_reply as _;
    use raftkv::script::is_release as _;
    use raftkv::server as _;
    { use raftkv::server::Histogram as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::observe, T::buckets, ); }
    use raftkv::server::SECONDS as _;
    use raftkv::server::Server as _;
    { use raftkv::server::ServerError as T; match any::<T>() { T::Files { 0: _ } | T::Memory { 0: _ } | T::Listen { 0: _ } | T::Credentials
        { 0: _ } | T::Audit { 0: _ } | T::Poll { 0: _ } | T::Wal { 0: _ } | T::Replica { 0: _ } => {} } let _ = (); }
    use raftkv::server::Syncs as _;
    use raftkv::server::TimedDisk as _;
    use raftkv::server::available_memory_bytes as _;
    use raftkv::server::history_limits as _;
    use raftkv::server::limit_store as _;
    use raftkv::stamp as _;
    use raftkv::stamp::unix_ms as _;
    use raftkv::stamp::unix_time as _;
    use raftkv::stamp::utc as _;
    use raftkv::suggest as _;
    use raftkv::suggest::closest as _;
    use raftkv::takeover as _;
    use raftkv::takeover::run as _;
    use raftkv::util as _;
    use raftkv::util::address as _;
    use raftkv::util::address::parse_address as _;
    use raftkv::util::base64 as _;
    use raftkv::util::base64::decode as _;
    use raftkv::util::base64::encode as _;
    use raftkv::util::characters as _;
    use raftkv::util::characters::is_harmful as _;
    use raftkv::util::codec as _;
    { use raftkv::util::codec::Malformed as T; match any::<T>() { T { 0: _ } => {} } let _ = (); }
    { use raftkv::util::codec::Reader as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::take, T::u8, T::u16, T::u32, T::u64,
        T::i64, T::bool, T::blob, T::text, T::rest, T::is_empty, T::finish, ); }
    use raftkv::util::codec::put_blob as _;
    use raftkv::util::codec::put_bool as _;
    use raftkv::util::codec::put_i64 as _;
    use raftkv::util::codec::put_list as _;
    use raftkv::util::codec::put_option as _;
    use raftkv::util::codec::put_sized as _;
    use raftkv::util::codec::put_u16 as _;
    use raftkv::util::codec::put_u32 as _;
    use raftkv::util::codec::put_u64 as _;
    use raftkv::util::codec::put_u8 as _;
    use raftkv::util::codec::read_list as _;
    use raftkv::util::duration as _;
    use raftkv::util::duration::parse_duration as _;
    use raftkv::util::environment as _;
    use raftkv::util::environment::check as _;
    use raftkv::util::json as _;
    { use raftkv::util::json::Json as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::rest, T::get, T::elements, T::members,
        T::string, T::word, T::skip, ); }
    { use raftkv::util::json::JsonValue as T; match any::<T>() { T { .. } => {} } let _ = (T::into_text, ); }
    { use raftkv::util::json::Object as T; match any::<T>() { T { .. } => {} } let _ = (T::bytes, T::field, T::finish, ); }
    use raftkv::util::payload as _;
    use raftkv::util::payload::ADDRESS_BYTES_MAX as _;
    use raftkv::util::payload::NAME_BYTES_MAX as _;
    use raftkv::util::payload::put_membership as _;
    use raftkv::util::payload::put_payload as _;
    use raftkv::util::payload::read_membership as _;
    use raftkv::util::payload::read_payload as _;
    use raftkv::util::payload::read_text as _;
    use raftkv::util::protobuf as _;
    { use raftkv::util::protobuf::FieldValue as T; match any::<T>() { T::Number { 0: _ } | T::Bytes { 0: _ } => {} } let _ = (T::number,
        T::bytes, ); }
    { use raftkv::util::protobuf::Fields as T; match any::<T>() { T { .. } => {} } let _ = (T::new, T::rest, ); }
    use raftkv::util::protobuf::put_bytes as _;
    use raftkv::util::protobuf::put_message as _;
    use raftkv::util::protobuf::put_nested as _;
    use raftkv::util::protobuf::put_number as _;
    use raftkv::util::protobuf::put_varint as _;
    use raftkv::util::stamp as _;
    use raftkv::util::stamp::unix_ms as _;
    use raftkv::util::stamp::unix_time as _;
    use raftkv::util::stamp::utc as _;
    use raftkv::util::suggest as _;
    use raftkv::util::suggest::closest as _;
    use raftkv::util::version as _;
    use raftkv::util::version::of as _;
    use raftkv::util::watched_files as _;
    { use raftkv::util::watched_files::WatchedFiles as T; match any::<T>() { T { .. } => {} } let _ = (T::open, T::contents,
        T::have_changed, ); }
    use raftkv::util::watched_files::read_file as _;
    use raftkv::version as _;
    use raftkv::version::of as _;
    use raftkv::wal as _;
    use raftkv::wal::BLOCK_BYTES as _;
    use raftkv::wal::Disk as _;
    { use raftkv::wal::FileDisk as T; match any::<T>() { T { .. } => {} } let _ = (T::open_existing, T::open, ); }
    { use raftkv::wal::Identity as T; match any::<T>() { T { cluster_id: _, node: _, name: _, incarnation: _ } => {} } let _ = (); }
    use raftkv::wal::LEAVE_FILE as _;
    use raftkv::wal::LOG_BEGINS_ANEW as _;
    use raftkv::wal::LOG_VERSION as _;
    use raftkv::wal::MAX_BATCH_BYTES as _;
    use raftkv::wal::MAX_SEGMENT_BYTES as _;
    { use raftkv::wal::Recovered as T; match any::<T>() { T { hard_state: _, snapshot: _, base: _, evicted: _, entries: _, torn_bytes: _,
        damaged: _, lost_in_term: _, notes: _ } => {} } let _ = (); }
    use raftkv::wal::SET_ASIDE as _;
    use raftkv::wal::SNAPSHOTS_KEPT as _;
    use raftkv::wal::SNAPSHOT_SYNC_BYTES as _;
    use raftkv::wal::SNAPSHOT_VERSION as _;
    use raftkv::wal::SPARES_MAX as _;
    { use raftkv::wal::SnapshotFile as T; match any::<T>() { T { position: _, payload_bytes: _ } => {} } let _ = (); }
    { use raftkv::wal::SnapshotKind as T; match any::<T>() { T::Own {  } | T::Incoming {  } => {} } let _ = (); }
    use raftkv::wal::Wal as _;
    { use raftkv::wal::WalConfig as T; match any::<T>() { T { segment_bytes: _, salt_seed: _ } => {} } let _ = (); }
    { use raftkv::wal::WalError as T; match any::<T>() { T::Io { operation: _, path: _, source: _ } | T::InUse { folder: _ } | T::Corrupt {
        file: _, offset: _, what: _ } | T::UnknownVersion { file: _, version: _ } | T::Foreign { folder: _, what: _ } | T::BadSnapshot {
        file: _, offset: _, what: _ } | T::BadLog { file: _, at: _, what: _ } | T::NoSnapshot { folder: _, position: _ } | T::BatchTooLarge
        { bytes: _, limit: _ } | T::Stopped { first: _ } => {} } let _ = (T::is_full, ); }
    use raftkv::wal::holds_snapshot as _;
    use raftkv::watched_files as _;
    { use raftkv::watched_files::WatchedFiles as T; match any::<T>() { T { .. } => {} } let _ = (T::open, T::contents, T::have_changed, ); }
    use raftkv::watched_files::read_file as _;
    use raftkv::workload as _;
    { use raftkv::workload::LoadTls as T; match any::<T>() { T { credentials: _, names: _ } => {} } let _ = (); }
    { use raftkv::workload::Measured as T; match any::<T>() { T { seconds: _, operations: _, reads: _, writes: _, each: _, per_client: _,
        errors: _, error_latency: _, unsent: _, longest_gap: _ } => {} } let _ = (T::latency, T::per_second, T::errors_in_all, ); }
    { use raftkv::workload::Received as T; match any::<T>() { T::NeedMore {  } | T::Passed { 0: _ } | T::Answer { consumed: _, result: _ }
        => {} } let _ = (); }
    { use raftkv::workload::Recent as T; match any::<T>() { T { latency: _, errors: _ } => {} } let _ = (); }
    { use raftkv::workload::Timed as T; match any::<T>() { T { begun: _, took: _ } => {} } let _ = (); }
    use raftkv::workload::Watcher as _;
    use raftkv::workload::Wire as _;
    { use raftkv::workload::Work as T; match any::<T>() { T { clients: _, pipeline: _, keys: _, key: _, value_bytes: _, reads_percent: _,
        rate: _, warmup: _, duration: _, drain: _, timeout: _, tls: _, seed: _ } => {} } let _ = (); }
    use raftkv::workload::drive as _;
    use raftkv::workload::fill as _;
    use raftkv::workload::resp as _;
    { use raftkv::workload::resp::Resp as T; match any::<T>() { T { .. } => {} } let _ = (T::of_user, ); }
    use raftkv::workload::resp::command as _;
}
