//! Roles: which keys their users may read and write. Clients of etcd make them.

use super::UserError;
use super::rule::KeyAccess;
use raftkv_util::codec::Malformed;
use raftkv_util::protobuf::{Fields, put_bytes, put_message, put_number};

/// The role that may do everything.
pub const ROOT: &str = "root";
/// The most roles of a cluster.
pub const ROLES_MAX: usize = 1000;
/// The longest permissions of a role, in bytes.
pub const ROLE_BYTES_MAX: usize = 4 * 1024;

/// The field of `AuthRoleGetResponse` that has a permission.
const PERMISSION: u64 = 2;
/// All keys from the first one of a range on. Also the smallest key that etcd knows.
const ZERO: &[u8] = &[0];

/// What a role allows, as etcd's `Permission`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permission<'a> {
    pub access: KeyAccess,
    pub key: &'a [u8],
    /// Empty: only `key`. A zero byte: all keys from `key` on.
    pub range_end: &'a [u8],
}

impl<'a> Permission<'a> {
    pub fn read(message: &'a [u8]) -> Result<Self, Malformed> {
        let mut permission = Permission { access: KeyAccess::READ, key: &[], range_end: &[] };
        for field in Fields::new(message) {
            match field? {
                (1, kind) => {
                    let known = KINDS.get(usize::try_from(kind.number()?).unwrap_or(KINDS.len()));
                    permission.access = *known.ok_or(Malformed("permission: its kind"))?;
                }
                (2, key) => permission.key = key.bytes()?,
                (3, range_end) => permission.range_end = range_end.bytes()?,
                _ => {}
            }
        }
        Ok(permission)
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        let kind = KINDS.iter().position(|access| *access == self.access);
        put_number(out, 1, kind.unwrap_or(0) as u64);
        put_bytes(out, 2, self.key);
        put_bytes(out, 3, self.range_end);
    }

    /// Whether there can be such keys.
    pub fn is_valid(&self) -> bool {
        let (key, end) = (self.key, self.range_end);
        !key.is_empty() && (end.is_empty() || end == ZERO || key < end)
    }

    fn range(&self) -> (&'a [u8], &'a [u8]) {
        (self.key, self.range_end)
    }

    /// Redis's clients also have an empty key.
    fn begins_by(&self, key: &[u8]) -> bool {
        self.key <= key || self.key == ZERO
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        self.range_end == ZERO || key < self.range_end
    }

    fn has(&self, key: &[u8]) -> bool {
        self.key == key || self.begins_by(key) && self.ends_after(key)
    }
}

/// The numbers of etcd's `Permission.Type`.
const KINDS: [KeyAccess; 3] = [KeyAccess::READ, KeyAccess::WRITE, KeyAccess::BOTH];

/// A role of etcd's API: its permissions, ordered by key, encoded as in `AuthRoleGetResponse`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserRole(Vec<u8>);

impl UserRole {
    pub(super) fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let permissions = Fields::new(bytes).map(|field| Permission::read(field?.1.bytes()?));
        let all = permissions.collect::<Result<Vec<_>, _>>()?;
        let is_in_order = all.is_sorted_by(|a, b| a.range() < b.range());
        let is_valid = is_in_order && all.iter().all(Permission::is_valid);
        let role = if is_valid { UserRole::of(&all).ok() } else { None };
        role.ok_or(Malformed("permissions of a role"))
    }

    fn of(all: &[Permission<'_>]) -> Result<Self, UserError> {
        let mut bytes = Vec::new();
        for permission in all {
            let mut message = Vec::new();
            permission.put(&mut message);
            put_message(&mut bytes, PERMISSION, &message);
        }
        if bytes.len() > ROLE_BYTES_MAX { Err(UserError::TooLong) } else { Ok(UserRole(bytes)) }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let fields = Fields::new(&self.0).flatten();
        fields.filter_map(|(_, value)| Permission::read(value.bytes().ok()?).ok())
    }

    /// The same role with a permission more, or without the one for this range.
    pub(super) fn with(&self, new: Permission<'_>, is_granted: bool) -> Result<Self, UserError> {
        let mut all: Vec<_> = self.permissions().collect();
        match (all.binary_search_by(|known| known.range().cmp(&new.range())), is_granted) {
            (Ok(at), true) => all[at] = new,
            (Err(at), true) => all.insert(at, new),
            (Ok(at), false) => drop(all.remove(at)),
            (Err(_), false) => return Err(UserError::PermissionNotGranted),
        }
        UserRole::of(&all)
    }

    pub(super) fn allows(&self, key: &[u8], wanted: KeyAccess) -> bool {
        self.permissions().any(|it| it.access.includes(wanted) && it.has(key))
    }
}

/// Whether the roles allow every key from `start` on and before `end`, perhaps by several ranges.
pub(super) fn allow_range<'a>(
    roles: impl Iterator<Item = &'a UserRole>,
    start: &[u8],
    end: Option<&[u8]>,
    wanted: KeyAccess,
) -> bool {
    let usable = |role: &'a UserRole| role.permissions().filter(|it| it.access.includes(wanted));
    let mut left: Vec<_> = roles.map(|role| usable(role).peekable()).collect();
    let mut allowed_to = start;
    loop {
        let before = allowed_to;
        // The permissions of a role are in order, so each is looked at once.
        for permissions in &mut left {
            while let Some(next) = permissions.next_if(|next| next.begins_by(allowed_to)) {
                if next.range_end == ZERO {
                    return true;
                }
                if next.ends_after(allowed_to) {
                    allowed_to = next.range_end;
                }
            }
        }
        if allowed_to == before {
            return false;
        }
        if end.is_some_and(|end| end <= allowed_to) {
            return true;
        }
    }
}
