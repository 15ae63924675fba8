//! The search indexes of Redis on their way to the cluster. An RDB file has them in a record. An
//! append-only file and a replica get commands, most of them with names of their own.
//!
//! An index that is lost or altered gives wrong results long after the move. So whatever raftkv lacks
//! stops an import, unless Redis has dropped it again by the end of its files.

use super::connection::{RedisConnection, Reply};
use super::session::Session;
use super::words::is;
use crate::backup::indexes::change_in_words;
use crate::complain;
use raftkv_client::{Client, ClientConfig, ClientError};
use raftkv_kv::{Alias, Definitions, IndexChange, SavedIndex, SearchItem};
use raftkv_search::Definition;
use std::collections::BTreeSet;

const SKIPPED_KEYS: &str = "SKIPINITIALSCAN leaves out the keys that are older than it, and raftkv \
    indexes all keys";
const UNCOMPARED: &str = "warning: only the key types, the prefixes, and the names and types of the \
    fields of the indexes are compared. Other options and aliases are not checked";

/// What Redis has of search, as far as its files or its stream are read.
#[derive(Clone, Default)]
pub(super) struct SourceIndexes {
    /// Also those that raftkv cannot have ([`SearchItem::of_index`]).
    all: Definitions,
    /// Each with the name of its index.
    losses: Vec<(Option<Vec<u8>>, String)>,
}

fn is_usable(index: &SavedIndex) -> bool {
    index.words().len() > 1
}

impl SourceIndexes {
    /// Returns what the item means for a cluster that has had all earlier ones.
    pub fn take(&mut self, item: SearchItem) -> Option<SearchItem> {
        let change = match item {
            SearchItem::Change(change) => change,
            SearchItem::Lack { index, what } => {
                let loss = (index.clone(), what.clone());
                self.losses.extend((!self.losses.contains(&loss)).then_some(loss));
                return Some(SearchItem::Lack { index, what });
            }
        };
        if let IndexChange::Drop(name) = &change {
            self.forget(name);
        }
        match (self.all.apply(change.clone()), &change) {
            (Ok(()), IndexChange::Create(index)) if !is_usable(index) => None,
            (Ok(()), _) => Some(SearchItem::Change(change)),
            (Err(_), IndexChange::Drop(_) | IndexChange::DropAlias(_)) => None,
            (Err(why), _) => {
                let what = format!("{}: {why}", change_in_words(&change));
                self.take(SearchItem::Lack { index: None, what })
            }
        }
    }

    /// What is lost of this index no longer counts.
    fn forget(&mut self, name: &[u8]) {
        self.losses.retain(|(index, _)| index.as_deref() != Some(name));
    }

    /// Takes a logged command, and returns what it means for the cluster. `None`: it changes no index.
    /// `has_keys` says whether Redis may have keys of an index by now.
    pub fn execute(
        &mut self,
        words: &[&[u8]],
        has_keys: &dyn Fn(&Definition) -> bool,
    ) -> Option<Vec<SearchItem>> {
        let mut items = self.items_of(words)?;
        let mut options = words.iter().skip(2).take_while(|word| !is(word, &["schema"]));
        if options.any(|word| is(word, &["skipinitialscan"]))
            && let [SearchItem::Change(change)] = &items[..]
            && let Some(Ok(index)) = change.added().map(SavedIndex::parse)
            && has_keys(&index)
        {
            items.push(SearchItem::lack(&index.name, "", SKIPPED_KEYS));
        }
        Some(items.into_iter().filter_map(|item| self.take(item)).collect())
    }

    /// Redis sends the deletions of `DD` by themselves.
    fn items_of(&self, words: &[&[u8]]) -> Option<Vec<SearchItem>> {
        let command = words[0].to_ascii_lowercase();
        // Since Redis 8, an underscore may stand before the name.
        let command = command.strip_prefix(b"_").unwrap_or(&command).strip_prefix(b"ft.")?;
        let (name, args) = words[1..].split_first()?;
        let index = self.all.resolve(name);
        let own_name = index.map_or(*name, SavedIndex::name);
        let changed = |change| vec![SearchItem::Change(change)];
        Some(match (command, args) {
            (b"_createifnx" | b"create", _) if self.all.get(name).is_some() => Vec::new(),
            (b"_createifnx" | b"create", _) => {
                SearchItem::of_index(name, Definition::parse_logged(&words[1..]))
            }
            (b"_dropindexifx" | b"_dropifx" | b"dropindex" | b"drop", _) => {
                changed(IndexChange::Drop(own_name.to_vec()))
            }
            (b"_alterifnx" | b"alter", _) => Vec::from_iter(index.and_then(|it| altered(it, args))),
            (b"_aliasaddifnx" | b"aliasadd" | b"aliasupdate", [index]) => {
                changed(IndexChange::UpdateAlias(Alias::new(name, index)))
            }
            (b"_aliasdelifx" | b"aliasdel", []) => changed(IndexChange::DropAlias(name.to_vec())),
            (b"synupdate", _) => vec![SearchItem::synonyms(own_name)],
            (b"dictadd", _) => vec![SearchItem::dictionaries()],
            (b"dictdel", _) => Vec::new(),
            _ => return None,
        })
    }

    /// Redis drops all indexes at the flush of any database. Returns the same for the cluster.
    pub fn flush(&mut self) -> Vec<IndexChange> {
        let all = std::mem::take(self).all;
        all.iter().map(|index| IndexChange::Drop(index.name().to_vec())).collect()
    }

    /// Those that raftkv can have, with their aliases.
    pub fn definitions(&self) -> Definitions {
        let mut usable = self.all.clone();
        for index in self.all.iter().filter(|index| !is_usable(index)) {
            usable.apply(IndexChange::Drop(index.name().to_vec())).expect("it was just listed");
        }
        usable
    }

    /// Counts the aliases that the cluster would refuse as losses, before anything is changed.
    pub fn note_refused_aliases(
        &mut self,
        client: &mut Client,
        config: &ClientConfig,
    ) -> Result<(), String> {
        let definitions = self.definitions();
        if definitions.aliases().is_empty() {
            return Ok(());
        }
        let present = Session::new(config).read(client, index_names)?;
        for alias in definitions.aliases().iter().filter(|alias| present.contains(&alias.name)) {
            let alias = change_in_words(&IndexChange::UpdateAlias(alias));
            let what = format!("{alias}: the cluster has an index of that name");
            self.take(SearchItem::Lack { index: None, what });
        }
        Ok(())
    }

    /// For a Redis whose definitions cannot be read: an index is no loss if the cluster has its like.
    pub fn compare_with_cluster(
        &mut self,
        redis: &mut RedisConnection,
        cluster: &mut RedisConnection,
    ) -> Result<(), String> {
        let mut has_accepted = false;
        for name in index_names(cluster)? {
            if !self.losses.iter().any(|(index, _)| index.as_ref() == Some(&name)) {
                continue;
            }
            self.forget(&name);
            let own = outline(cluster, &name)?;
            let why = match outline(redis, &name) {
                Ok(source) if source == own => {
                    has_accepted = true;
                    continue;
                }
                Ok(_) => {
                    "the cluster's has another key type, other prefixes or other fields".into()
                }
                Err(why) => format!("FT.INFO is needed to compare it with the cluster's: {why}"),
            };
            self.take(SearchItem::lack(&name, "", &why));
        }
        if has_accepted {
            complain(UNCOMPARED);
        }
        Ok(())
    }

    pub fn losses(&self) -> impl Iterator<Item = &str> {
        self.losses.iter().map(|(_, what)| &what[..])
    }

    pub fn loss_count(&self) -> u64 {
        self.losses.len() as u64
    }

    /// Returns their number.
    pub fn name_losses(&self) -> u64 {
        self.losses().for_each(|what| complain(&format!("cannot copy {what}")));
        self.loss_count()
    }

    /// Names the losses, and fails unless the user has accepted them.
    pub fn check(&self, is_partial: bool) -> Result<(), String> {
        if self.name_losses() == 0 || is_partial {
            return Ok(());
        }
        Err("searches would lack what is named above, which --partial accepts".to_owned())
    }
}

/// The effect of the words after `FT.ALTER` and the name of this index.
fn altered(index: &SavedIndex, mut args: &[&[u8]]) -> Option<SearchItem> {
    // An index that does not parse is lost as a whole.
    let mut definition = index.parse().ok()?;
    if args.first().is_some_and(|word| is(word, &["skipinitialscan"])) {
        args = &args[1..];
    }
    let fields = args.get(2..).unwrap_or_default();
    // Redis logs a repetition too, which it knows by the first field.
    let is_repeated = definition.fields.iter().any(|it| Some(&&it.name[..]) == fields.first());
    match definition.add_fields(fields) {
        Ok(()) => Some(SearchItem::Change(IndexChange::Replace(SavedIndex::of(&definition)))),
        Err(why) if is_repeated && why.starts_with("Duplicate") => None,
        Err(why) => Some(SearchItem::lack(index.name(), "added fields of", &why)),
    }
}

/// Makes a change that may be repeated. Returns a message if the cluster refuses it.
pub(super) fn change_index(
    client: &mut Client,
    change: IndexChange,
) -> Result<Option<String>, String> {
    let change = change.added().cloned().map_or(change, IndexChange::Replace);
    let refusal = match client.change_state(change.to_bytes()) {
        // The only error in a reply is that it is gone already.
        Ok(_) if matches!(change, IndexChange::Drop(_) | IndexChange::DropAlias(_)) => None,
        Ok(refusal) => refusal,
        Err(error @ ClientError::NotDone { .. }) => Some(error.to_string()),
        Err(error) => return Err(error.to_string()),
    };
    Ok(refusal.map(|why| format!("cannot copy {}: {why}", change_in_words(&change))))
}

/// Replaces the indexes and aliases of the same names. Returns how many the cluster has refused.
pub(super) fn copy_indexes(client: &mut Client, source: &SourceIndexes) -> Result<u64, String> {
    let mut refused = 0;
    for change in source.definitions().changes() {
        if let Some(why) = change_index(client, change)? {
            complain(&why);
            refused += 1;
        }
    }
    Ok(refused)
}

/// The key type, the prefixes and the fields of an index, in a form that ignores their order.
fn outline(server: &mut RedisConnection, name: &[u8]) -> Result<BTreeSet<String>, String> {
    let text = |reply: &Reply| reply.bytes().map(|it| it.escape_ascii().to_string());
    let info = server.ask(&[b"FT.INFO", name])?;
    let keys = info.field("index_definition")?;
    let mut lines = BTreeSet::new();
    lines.insert(format!("on {}", text(keys.field("key_type")?)?));
    for prefix in keys.field("prefixes")?.items()? {
        lines.insert(format!("prefix {}", text(prefix)?));
    }
    for field in info.field("attributes")?.items()? {
        // The identifier, the name and the type come first, each after its label.
        let words: Result<Vec<_>, _> = field.items()?.iter().take(6).map(text).collect();
        lines.insert(words?.join("\n"));
    }
    Ok(lines)
}

fn index_names(server: &mut RedisConnection) -> Result<Vec<Vec<u8>>, String> {
    let names = server.ask(&[b"FT._LIST"])?;
    let bytes = |name: &Reply| name.bytes().map(<[u8]>::to_vec);
    names.items().unwrap_or_default().iter().map(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(lines: &str) -> SourceIndexes {
        let mut indexes = SourceIndexes::default();
        for line in lines.split(", ") {
            let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            assert!(indexes.execute(&words, &|_| false).is_some(), "{line}");
        }
        indexes
    }

    #[test]
    fn logged_commands_give_the_definitions_and_aliases_of_redis() {
        let logged = after(
            "_FT._CREATEIFNX i SKIPINITIALSCAN SCHEMA a TAG, _FT._CREATEIFNX old SCHEMA a TAG, \
             _FT._ALIASADDIFNX j old, _FT._ALIASADDIFNX k old, _FT.ALIASUPDATE j i, \
             _FT._ALTERIFNX j SKIPINITIALSCAN SCHEMA ADD a AS b TEXT, \
             _FT._ALTERIFNX i SCHEMA ADD a AS b TEXT, _FT._DROPINDEXIFX k _FORCEKEEPDOCS, \
             _FT._ALIASADDIFNX l i, _FT._ALIASDELIFX l",
        );
        let expected = after("FT.CREATE i SCHEMA a TAG a AS b TEXT, FT.ALIASADD j i");
        assert_eq!((logged.definitions(), logged.loss_count()), (expected.definitions(), 0));
    }

    #[test]
    fn a_loss_counts_until_its_index_is_dropped() {
        for (lines, what) in [
            ("FT.CREATE i FILTER 1 SCHEMA a TAG", "the search index \"i\": FILTER in FT.CREATE"),
            ("FT.CREATE i SCHEMA a TAG, FT.ALTER i SCHEMA ADD s GEOSHAPE", "added fields of"),
            ("FT.CREATE i SCHEMA a TEXT, FT.SYNUPDATE i 1 car auto", "the synonyms of"),
        ] {
            let indexes = after(lines);
            assert!(matches!(Vec::from_iter(indexes.losses())[..], [it] if it.starts_with(what)));
            assert!(indexes.definitions().iter().all(|it| it.parse().is_ok()));
            let dropped = after(&format!("{lines}, FT.ALIASADD j i, FT.DROPINDEX j"));
            assert_eq!((dropped.loss_count(), dropped.all), (0, Definitions::default()));
        }
    }
}
