//! The commands on streams that only have subcommands. `kv/redis/commands/` has the rows of those.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "stream", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("xgroup", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("XGROUP CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER ...", "manage consumer groups")
        .with_subcommands(XGROUP),
    command("xinfo", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("XINFO STREAM|GROUPS|CONSUMERS ...", "about a stream, its groups and their consumers")
        .differs("The figures of the radix tree are estimates.")
        .with_subcommands(XINFO),
];

#[rustfmt::skip]
const XGROUP: &[Row] = &[
    logged("xgroup|create"),
    logged("xgroup|setid"),
    logged("xgroup|destroy"),
    logged("xgroup|createconsumer"),
    logged("xgroup|delconsumer"),
    command("xgroup|help", exactly(0), Anywhere, "@stream @slow", &[],
        |_| local(Local::Subcommands("xgroup")))
        .doc("XGROUP HELP", "these lines"),
];

#[rustfmt::skip]
const XINFO: &[Row] = &[
    logged("xinfo|stream"),
    logged("xinfo|groups"),
    logged("xinfo|consumers"),
    command("xinfo|help", exactly(0), Anywhere, "@stream @slow", &[],
        |_| local(Local::Subcommands("xinfo")))
        .doc("XINFO HELP", "these lines"),
];
