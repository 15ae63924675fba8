//! `cltraft import --dry-run`: what would keep an application from moving.

use super::super::Target;
use super::info::Info;
use super::snapshot::Counts;
use crate::Exit;
use crate::command_line::units::format_bytes;
use crate::commands::{CliError, To};
use raftkv_logging::clean;
use raftkv_protocol::acl::names_in;
use raftkv_util::json::Object;
use std::collections::BTreeSet;

/// Replicas, Sentinels, operators and the import send these commands. No application depends on them.
const OF_OPERATIONS: [&str; 11] = [
    "psync",
    "sync",
    "replconf",
    "replicaof",
    "slaveof",
    "failover",
    "latency",
    "memory",
    "cluster",
    "restore-asking",
    "spexpiretime",
];

/// The commands that Redis has counted and raftkv lacks, with their calls. Redis 6.2 does not count
/// subcommands. Its search module passes a client's command on to an inner one, which begins with `_`.
fn missing_commands(info: &Info) -> Vec<(&str, u64)> {
    let ours: BTreeSet<String> =
        ["fast", "slow", "search"].into_iter().flat_map(names_in).collect();
    let is_missing = |name: &str| {
        let command = name.split_once('|').map_or(name, |(command, _)| command);
        let name = name.to_ascii_lowercase();
        let is_inner = name.starts_with("_ft.") || name.starts_with("ft._");
        !ours.contains(&name) && !is_inner && !OF_OPERATIONS.contains(&command)
    };
    info.calls().filter(|(name, calls)| *calls > 0 && is_missing(name)).collect()
}

/// `info` is that of the source, unless it is a file.
pub(super) fn report(
    target: &Target,
    Counts { footprint, copied, refused, gaps, merge, indexes, .. }: &Counts,
    info: Option<&Info>,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let (fit, bytes) = (target.capacity.check(footprint), footprint.store_bytes);
    let (missing, limit) = (info.map(missing_commands), target.capacity.store_bytes_max());
    let memory = target.takeover.as_ref().map(|needs| needs.memory_bytes);
    let obstacles = target.takeover.as_ref().map_or(&[][..], |needs| &needs.obstacles);
    let text = || {
        let mut lines = vec![format!("{copied} keys can be imported, and {refused} cannot")];
        lines.push(match (&fit, limit.map(format_bytes), memory) {
            (Err(why), ..) => why.clone(),
            (Ok(()), _, Some(memory)) => format!(
                "without a cluster: the keys take {}. To load them, a node needs a memory limit of at \
                 least {} MiB, and more for growth and search indexes",
                format_bytes(bytes),
                memory >> 20
            ),
            (Ok(()), Some(limit), _) => format!("the data fit: {} of {limit}", format_bytes(bytes)),
            (Ok(()), None, _) => format!("the data take {}; no limit is known", format_bytes(bytes)),
        });
        if let Some(policy) = target.merge {
            lines.extend((merge.conflicts > 0).then(|| merge.conflicts_in_words(policy)));
        } else if target.keys > 0 {
            lines.push(format!(
                "the cluster has {} keys, which --replace removes and --merge keeps",
                target.keys
            ));
        }
        lines.extend(indexes.losses().map(|what| format!("cannot copy {what}")));
        match missing.as_deref() {
            None => {}
            Some([]) => lines.push("raftkv has all commands that Redis has counted".to_owned()),
            Some(missing) => lines.extend(missing.iter().map(|(name, calls)| {
                let name = clean(&name.replace('|', " ").to_ascii_uppercase()).to_string();
                format!("raftkv lacks {name}, of which Redis has counted {calls} calls")
            })),
        }
        lines.extend(obstacles.iter().map(|why| clean(why).to_string()));
        lines.extend(target.uncopied_settings.iter().map(|it| it.in_words()));
        lines.join("\n") + "\nthis was a dry run: nothing was changed\n"
    };
    to.say(text, || {
        let command = |(name, calls): &(&str, u64)| {
            Object::default().with("command", *name).with("calls", *calls)
        };
        let object = Object::default().with("keys", *copied).with("refused", *refused);
        let object = object.with("store_bytes", bytes).with("store_bytes_max", limit);
        object
            .with("fits", fit.is_ok())
            .with_all("missing", missing.iter().flatten().map(command))
            .with_all("search", indexes.losses().map(|it| Object::default().with("lost", it)))
            .with("conflicts", merge.conflicts)
            .with("memory_bytes", memory)
            .with_all("obstacles", obstacles.iter().map(String::as_str))
            .with_all("settings", target.uncopied_settings.iter().map(|it| it.to_json()))
    })?;
    let lacks_nothing = refused + gaps + indexes.loss_count() == 0
        && obstacles.is_empty()
        && merge.takes_all(target)
        && missing.is_none_or(|it| it.is_empty());
    Ok(if fit.is_ok() && lacks_nothing { Exit::Done } else { Exit::No })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inner_commands_of_search_are_not_missed() {
        let names = ["FT.INFO", "_FT.CREATE", "FT._CREATEIFNX", "FT.ALTER", "FT.SYNUPDATE"];
        let info = Info::parse(&names.map(|it| format!("cmdstat_{it}:calls=2\r\n")).concat());
        assert_eq!(missing_commands(&info), [("FT.SYNUPDATE", 2)]);
    }
}
