//! The value of `--leader-priority`. It may name nodes, because the pods of a StatefulSet share flags.

const DEFAULT_PRIORITY: u8 = 1;

/// A priority without a name is that of all nodes that are not named.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LeaderPriority(Vec<(String, u8)>);

impl LeaderPriority {
    pub fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split(',').map(|part| {
            let (name, number) = part.split_once('=').unwrap_or(("", part));
            let priority =
                number.trim().parse().map_err(|_| "not N or NAME=N, with N from 0 to 255")?;
            Ok((name.trim().to_owned(), priority))
        });
        parts.collect::<Result<_, _>>().map(LeaderPriority)
    }

    pub fn of(&self, node: &str) -> u8 {
        let find = |wanted: &str| self.0.iter().rfind(|(name, _)| name == wanted);
        find(node).or_else(|| find("")).map_or(DEFAULT_PRIORITY, |(_, priority)| *priority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_priority_of_its_name_or_else_the_common_one() {
        let of =
            |text| LeaderPriority::parse(text).map(|it| [it.of("raft-0"), it.of("raft-1")]).ok();
        assert_eq!(of("7"), Some([7, 7]));
        assert_eq!(of("raft-1=0"), Some([1, 0]));
        assert_eq!(of("raft-0 = 9, 2"), Some([9, 2]));
        for wrong in ["", "256", "-1", "raft-0", "raft-0=1,"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }
}
