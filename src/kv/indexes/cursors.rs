//! The cursors of `FT.AGGREGATE`. They are no part of the replicated state.
//!
//! A client with a pool behind a balancer reads each page at another node. So all reads that use a
//! cursor go to the leader, and a new leader knows none of the old cursors.
//!
//! A cursor has the finished rows, so its pages show one moment, and it pins nothing. Only the user who
//! has opened it finds it.

use raftkv_search::{CursorOptions, Rows};
use raftkv_util::resp::Version;
use std::time::Duration;

/// The most cursors of one user, and of all.
pub(crate) const USER_CURSORS_MAX: usize = 1024;
pub(crate) const CURSORS_MAX: usize = 8192;
/// A cursor that nobody reads for so long ends. `MAXIDLE` can only shorten this time, as in Redis.
pub(crate) const CURSOR_IDLE_SECONDS_MAX: u64 = 300;
const DEFAULT_PAGE_ROWS: usize = 1000;

/// What the client's node adds to a command.
#[derive(Debug, Default)]
pub(super) struct Asker {
    pub user: Vec<u8>,
    /// A random number for each command. A node that loses its connection to the leader repeats its
    /// reads, and such a repetition must not skip a page.
    pub nonce: u64,
}

struct Cursor {
    id: u64,
    /// Its nonce is that of the last page.
    asker: Asker,
    index: Vec<u8>,
    prefixes: Vec<u8>,
    rows: Rows,
    /// The first row of the last page, and that of the next.
    last_row: usize,
    next_row: usize,
    page_rows: usize,
    idle_max: Duration,
    idle: Duration,
}

/// A reply, and the encoded prefixes that its user must be allowed to read.
type Page = (Vec<u8>, Vec<u8>);

#[derive(Default)]
pub(super) struct Cursors {
    /// The one that was used last comes last.
    open: Vec<Cursor>,
    /// New cursors are refused if all together would have more.
    bytes_max: usize,
}

impl Cursor {
    fn bytes(&self) -> usize {
        size_of::<Cursor>() + self.index.len() + self.prefixes.len() + self.rows.bytes()
    }

    fn turn_page(&mut self, bytes_max: usize) -> Result<Page, String> {
        let bytes_max = bytes_max.saturating_sub(self.prefixes.len());
        let (reply, end) = self.rows.page(self.next_row, self.page_rows, self.id, bytes_max)?;
        (self.last_row, self.next_row, self.idle) = (self.next_row, end, Duration::ZERO);
        Ok((reply, self.prefixes.clone()))
    }
}

impl Cursors {
    fn bytes(&self) -> usize {
        self.open.iter().map(Cursor::bytes).sum()
    }

    fn place_of(&self, id: u64, asker: &Asker) -> Option<usize> {
        self.open.iter().rposition(|it| it.id == id && it.asker.user == asker.user)
    }

    /// Gives the first page.
    pub fn open(
        &mut self,
        asker: Asker,
        (index, prefixes): (&[u8], &[u8]),
        (rows, options): (Rows, CursorOptions),
        bytes_max: usize,
    ) -> Result<Page, String> {
        let or = |value, default| if value == 0 { default } else { value };
        let idle_max = Duration::from_millis(or(options.idle_ms, usize::MAX) as u64);
        let mut cursor = Cursor {
            // Some clients keep it in a double.
            id: (asker.nonce >> 12).max(1),
            asker,
            index: index.to_vec(),
            prefixes: prefixes.to_vec(),
            rows,
            last_row: 0,
            next_row: 0,
            page_rows: or(options.count, DEFAULT_PAGE_ROWS),
            idle_max: idle_max.min(Duration::from_secs(CURSOR_IDLE_SECONDS_MAX)),
            idle: Duration::ZERO,
        };
        self.delete(cursor.id, &cursor.asker);
        let page = cursor.turn_page(bytes_max)?;
        if cursor.next_row == cursor.rows.len() {
            return Ok(page);
        }
        let own = self.open.iter().filter(|it| it.asker.user == cursor.asker.user).count();
        if own == USER_CURSORS_MAX || self.open.len() == CURSORS_MAX {
            return Err(format!(
                "ERR there may be {USER_CURSORS_MAX} cursors of a user, and {CURSORS_MAX} in all; \
                 not done, read cursors to their end or use FT.CURSOR DEL"
            ));
        } else if self.bytes() + cursor.bytes() > self.bytes_max {
            let error = "OOM the leader lacks the memory for the rows of this cursor; not done, load \
                fewer fields or narrow the query";
            return Err(error.to_owned());
        }
        self.open.push(cursor);
        Ok(page)
    }

    /// A `count` above 0 also holds for later pages, as in Redis.
    pub fn read(
        &mut self,
        (id, count): (u64, usize),
        asker: &Asker,
        version: Version,
        bytes_max: usize,
    ) -> Result<Page, String> {
        let place =
            self.place_of(id, asker).ok_or_else(|| format!("Cursor not found, id: {id}"))?;
        if self.open[place].rows.version() != version {
            return Err(
                "ERR the cursor was opened with the other version of RESP; not done".to_owned()
            );
        }
        let mut cursor = self.open.remove(place);
        if std::mem::replace(&mut cursor.asker.nonce, asker.nonce) == asker.nonce {
            cursor.next_row = cursor.last_row;
        }
        if count > 0 {
            cursor.page_rows = count;
        }
        let page = cursor.turn_page(bytes_max)?;
        if cursor.next_row < cursor.rows.len() {
            self.open.push(cursor);
        }
        Ok(page)
    }

    /// Returns whether there was such a cursor.
    pub fn delete(&mut self, id: u64, asker: &Asker) -> bool {
        self.place_of(id, asker).map(|place| self.open.remove(place)).is_some()
    }

    pub fn keep_those_of(&mut self, is_index: &dyn Fn(&[u8]) -> bool) {
        self.open.retain(|it| is_index(&it.index));
    }

    /// This much time has passed, and a read may now take so much memory. Cursors give way to keys: when
    /// that memory shrinks, those end that have been idle for longest.
    #[inline]
    pub fn age(&mut self, elapsed: Duration, bytes_max: usize) {
        self.bytes_max = bytes_max;
        if !self.open.is_empty() {
            self.end_idle(elapsed);
        }
    }

    #[cold]
    fn end_idle(&mut self, elapsed: Duration) {
        let mut excess_bytes = self.bytes().saturating_sub(self.bytes_max.saturating_mul(2));
        self.open.retain_mut(|cursor| {
            let stays = excess_bytes == 0 && cursor.idle < cursor.idle_max;
            excess_bytes = excess_bytes.saturating_sub(cursor.bytes());
            cursor.idle += elapsed;
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_search::rows_of_keys;

    const SECOND: Duration = Duration::from_secs(1);

    fn asker(user: &str, nonce: u64) -> Asker {
        Asker { user: user.into(), nonce }
    }

    /// The cursor has the keys `a` to `d`, one in a page.
    fn open(cursors: &mut Cursors, user: &str, id: u64, idle_ms: usize) -> Result<Page, String> {
        let result = (rows_of_keys("a b c d"), CursorOptions { count: 1, idle_ms });
        cursors.open(asker(user, id << 12), (b"i", b""), result, usize::MAX)
    }

    /// The key and the id in the next page.
    fn read(cursors: &mut Cursors, user: &str, id: u64, nonce: u64) -> String {
        let page = cursors.read((id, 0), &asker(user, nonce), Version::Resp2, usize::MAX);
        let end = |(page, _): Page| page[page.len() - 7..].escape_ascii().to_string();
        page.map_or_else(|error| error, end).replace("\\r\\n", "")
    }

    fn with_room() -> Cursors {
        Cursors { bytes_max: usize::MAX, ..Cursors::default() }
    }

    #[test]
    fn a_repeated_read_skips_no_page_and_other_users_find_no_cursor() {
        let cursors = &mut with_room();
        (0..2).for_each(|_| _ = open(cursors, "ann", 7, 0).unwrap());
        assert_eq!(read(cursors, "bob", 7, 1), "Cursor not found, id: 7");
        assert!(!cursors.delete(7, &asker("bob", 1)));
        let pages = [1, 1, 2, 3].map(|nonce| read(cursors, "ann", 7, nonce));
        assert_eq!(pages, ["b:7", "b:7", "c:7", "d:0"]);
        assert!(cursors.open.is_empty());
    }

    #[test]
    fn a_cursor_ends_when_it_is_idle_or_memory_runs_out() {
        let cursors = &mut with_room();
        let ids = |cursors: &Cursors| Vec::from_iter(cursors.open.iter().map(|it| it.id));
        for (id, idle_ms) in [(1, 2000), (2, 2000), (3, 0), (4, usize::MAX)] {
            open(cursors, "ann", id, idle_ms).unwrap();
        }
        (0..2).for_each(|_| cursors.age(SECOND, usize::MAX));
        read(cursors, "ann", 2, 1);
        cursors.age(SECOND, usize::MAX);
        assert_eq!(ids(cursors), [3, 4, 2]);
        cursors.age(SECOND, cursors.bytes() / 3);
        assert_eq!(ids(cursors), [4, 2]);
        assert!(open(cursors, "ann", 5, 0).unwrap_err().starts_with("OOM"));
        (0..CURSOR_IDLE_SECONDS_MAX).for_each(|_| cursors.age(SECOND, usize::MAX));
        assert!(cursors.open.is_empty());
    }

    #[test]
    fn one_user_cannot_take_all_cursors() {
        let cursors = &mut with_room();
        (1..=USER_CURSORS_MAX as u64).for_each(|id| _ = open(cursors, "ann", id, 0).unwrap());
        assert!(open(cursors, "ann", 9999, 0).unwrap_err().contains("cursors of a user"));
        assert!(open(cursors, "bob", 9999, 0).is_ok());
    }
}
