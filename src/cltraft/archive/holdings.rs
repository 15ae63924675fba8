//! What an archive holds in all: a catalog for its cluster, and one more after each `srvraft recover`.

use super::catalog::Catalog;
use super::format::{LinkName, LogName, ObjectName};
use super::target::{Stored, TEMPORARY, Target};
use raftkv_raft::Index;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

#[derive(Debug, Default)]
pub(super) struct Holdings {
    /// The earliest cluster first. Each of the others was recovered from the one before it.
    pub catalogs: Vec<Catalog>,
    /// The files of writes that were interrupted or are in flight.
    pub temporaries: Vec<Stored<ObjectName>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// Skips each log that is longer than a page of the listing.
    Snapshots,
    Everything,
}

#[derive(Default)]
struct Listing {
    catalogs: BTreeMap<u64, Catalog>,
    links: Vec<LinkName>,
    temporaries: Vec<Stored<ObjectName>>,
}

impl Listing {
    fn catalog(&mut self, cluster: u64) -> &mut Catalog {
        self.catalogs.entry(cluster).or_insert_with(|| Catalog { cluster, ..Catalog::default() })
    }

    fn add(&mut self, Stored { name, bytes }: &Stored<String>) {
        let bytes = *bytes;
        match ObjectName::parse(name) {
            Some(ObjectName::Log(name)) => {
                self.catalog(name.cluster).logs.push(Stored { name, bytes })
            }
            Some(ObjectName::Part(name)) => {
                self.catalog(name.state.cluster).parts.push(Stored { name, bytes })
            }
            Some(ObjectName::Link(link)) => {
                self.catalog(link.cluster);
                self.catalog(link.earlier);
                self.links.push(link);
            }
            None => {
                let name = name.strip_suffix(TEMPORARY).and_then(ObjectName::parse);
                self.temporaries.extend(name.map(|name| Stored { name, bytes }));
            }
        }
    }

    /// Fails unless the links join all clusters.
    fn into_holdings(mut self) -> Result<Holdings, String> {
        let is_newest = |cluster: &u64| !self.links.iter().any(|it| it.earlier == *cluster);
        let clusters = || self.catalogs.keys().copied();
        let (mut next, mut catalogs) =
            (clusters().find(is_newest).or(clusters().next()), Vec::new());
        while let Some(mut catalog) = next.and_then(|cluster| self.catalogs.remove(&cluster)) {
            next = self.links.iter().find(|it| it.cluster == catalog.cluster).map(|it| it.earlier);
            catalog.logs.sort_unstable();
            catalog.parts.sort_unstable();
            catalogs.insert(0, catalog);
        }
        match catalogs.last().map(|it| it.cluster).zip(self.catalogs.keys().next()) {
            Some((one, other)) => Err(format!(
                "the archive has pieces of two clusters: move away the names that begin with \
                 {one:016x}, or those with {other:016x}"
            )),
            None => Ok(Holdings { catalogs, temporaries: self.temporaries }),
        }
    }
}

impl Holdings {
    pub fn list(target: &dyn Target, depth: Depth) -> Result<Self, String> {
        let (mut listing, mut next) = (Listing::default(), Some(String::new()));
        while let Some(after) = next.take() {
            target.list(&after, &mut |page| {
                page.iter().for_each(|object| listing.add(object));
                let last = page.last().and_then(|it| ObjectName::parse(&it.name));
                let (Some(ObjectName::Log(log)), Depth::Snapshots) = (last, depth) else {
                    return ControlFlow::Continue(());
                };
                let catalog = listing.catalog(log.cluster);
                catalog.logs.clear();
                catalog.listed_from = Index::MAX;
                next = Some(LogName::bound(log.cluster, Index::MAX));
                ControlFlow::Break(())
            })?;
        }
        listing.into_holdings()
    }

    /// The bytes of the objects that were listed.
    pub fn bytes(&self) -> u64 {
        self.catalogs.iter().map(Catalog::bytes).fold(0, u64::saturating_add)
    }
}
