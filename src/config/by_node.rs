//! A flag's value that may differ by node, as in `all,raft-2=on`. The pods of a StatefulSet share flags.

use super::parse::parse_switch;

/// A value without a name is that of all nodes that are not named.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ByNode<T>(Vec<(String, T)>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeaseReads {
    #[default]
    Off,
    On,
    All,
}

impl<T: Copy> ByNode<T> {
    fn parse(text: &str, value_of: fn(&str) -> Option<T>) -> Option<Self> {
        let parts = text.split(',').map(|part| {
            let (name, value) = part.split_once('=').unwrap_or(("", part));
            Some((name.trim().to_owned(), value_of(value.trim())?))
        });
        parts.collect::<Option<_>>().map(ByNode)
    }

    pub fn of(&self, node: &str) -> Option<T> {
        let find = |wanted: &str| self.0.iter().rfind(|(name, _)| name == wanted);
        find(node).or_else(|| find("")).map(|(_, value)| *value)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str()).filter(|name| !name.is_empty())
    }
}

pub(super) fn parse_priority(text: &str) -> Result<ByNode<u8>, &'static str> {
    ByNode::parse(text, |it| it.parse().ok()).ok_or("not N or NAME=N, with N from 0 to 255")
}

pub(super) fn parse_lease_reads(text: &str) -> Result<ByNode<LeaseReads>, &'static str> {
    let value_of = |text: &str| match parse_switch(text) {
        Ok(is_on) => Some(if is_on { LeaseReads::On } else { LeaseReads::Off }),
        Err(_) => text.eq_ignore_ascii_case("all").then_some(LeaseReads::All),
    };
    ByNode::parse(text, value_of).ok_or("neither on nor off nor all")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_value_of_its_name_or_else_the_common_one() {
        let of = |text| parse_priority(text).map(|it| [it.of("raft-0"), it.of("raft-1")]).ok();
        assert_eq!(of("7"), Some([Some(7), Some(7)]));
        assert_eq!(of("raft-1=0"), Some([None, Some(0)]));
        assert_eq!(of("raft-0 = 9, 2"), Some([Some(9), Some(2)]));
        for wrong in ["", "256", "-1", "raft-0", "raft-0=1,"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
        let leases = parse_lease_reads("ALL,raft-1=yes").unwrap();
        assert_eq!(
            [leases.of("raft-0"), leases.of("raft-1")],
            [LeaseReads::All, LeaseReads::On].map(Some)
        );
    }
}
