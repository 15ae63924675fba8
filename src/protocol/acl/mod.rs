//! What the rules of users mean for requests, whatever protocol they come in. `kv/users/` keeps the
//! rules.
//!
//! The node that a client is connected to checks each request. Who may run a command sees what its reply
//! tells, with these limits:
//!
//! - Values are seen only of keys that the user may read. `RANGE` and `CHANGES` show values of keys
//!   that they do not name. So they need a pattern that covers all these keys: a prefix and a star.
//! - Values that were deleted or replaced, or have expired, are seen only with `CHANGES` or a backup.
//!   Both are `@admin`, so rules that were written for Redis allow neither by accident.
//! - Names of keys are no secret: `KEYS`, `SCAN` and `RANDOMKEY` show all of them, as in Redis. An
//!   operator can take these commands away.
//! - `DIGEST` and `DBSIZE` tell whether something has changed, and no more.

mod absent;
mod commands;
mod databases;
pub(super) mod guards;
mod in_flight;
mod leases;
mod permissions;
mod requests;
mod tokens;

pub(crate) use commands::require_password;
pub use commands::{
    ACL_HELP, AclQuery, Credentials, PASSWORD_CHARS_MIN, hash_password, put_rules, put_user,
    put_users, user_of,
};
pub use commands::{is_administrator, require_passwords, short_password_warning};
pub use in_flight::{readmit, readmit_declared, readmit_ops, readmit_row};
pub use leases::LeaseUse;
pub use permissions::admit_call;
pub(crate) use permissions::has_first_argument;
pub(super) use permissions::is_known;
pub use permissions::{Audited, Denial, audited_call, check_call, check_sets, names_in};
pub use requests::{
    admit_request, admit_request_in, check_definition, check_leader_change, check_lock,
    check_subcommand,
};
pub use requests::{
    audited_request, check_changes, check_leased, check_request, check_status, check_users,
    check_watch,
};
pub use tokens::{TOKEN_PASSWORD_BYTES_MAX, open_token, seal_token};
