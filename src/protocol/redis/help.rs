//! The command table as text: for `HELP`, and for `COMMANDS.md`.

use super::args::{Keyword, SHOWN_BYTES_MAX, start_of};
use super::table::{self, Row, find, rows, rows_of_group};

/// The reply to `HELP` without arguments: one line for each command.
pub fn help() -> String {
    let mut text = lines(&rows().collect::<Vec<_>>());
    text.push_str("Quote with \"...\" or '...'; numbers are 64-bit integers. Any node answers.\n");
    text.push_str(&format!("Give HELP a command, or one of these groups: {}\n", groups()));
    text
}

/// The reply to `HELP`. A topic is a command, a command and its subcommand, or a group. A group needs
/// its `@` only if a command has the same name.
pub fn help_on(topics: &[Vec<u8>]) -> Result<String, String> {
    if topics.is_empty() {
        return Ok(help());
    }
    if let [name, word] = topics
        && let Some(subcommand) = find(name).and_then(|row| row.subcommand(word))
    {
        return Ok(lines(&[subcommand]));
    }
    let mut chosen: Vec<&Row> = Vec::new();
    let mut seen = Vec::new();
    for topic in topics {
        let topic_rows = rows_of(topic);
        let Some(first) = topic_rows.first() else {
            let (topic, groups) = (start_of(topic, SHOWN_BYTES_MAX), groups());
            return Err(format!(
                "ERR no command or group is called '{topic}'. The groups are {groups}"
            ));
        };
        // Repeated topics would only make the reply long.
        let identity = (first.name, topic_rows.len());
        if !seen.contains(&identity) {
            seen.push(identity);
            chosen.extend(topic_rows);
        }
    }
    Ok(lines(&chosen))
}

fn rows_of(topic: &[u8]) -> Vec<&'static Row> {
    match find(topic) {
        Some(row) if row.subcommands.is_empty() => vec![row],
        Some(row) => row.subcommands.iter().collect(),
        None => {
            let group = Keyword::new(topic.strip_prefix(b"@").unwrap_or(topic));
            rows_of_group(&String::from_utf8_lossy(&group)).collect()
        }
    }
}

fn groups() -> String {
    format!("@{}", table::groups().join(" @"))
}

/// Usage and summary, in two columns.
pub(super) fn lines(rows: &[&Row]) -> String {
    let width = rows.iter().map(|row| row.usage.len()).max().unwrap_or(0);
    rows.iter().map(|row| format!("{:width$}  {}\n", row.usage, row.summary)).collect()
}

/// The table in `COMMANDS.md`. `UPDATE=1 cargo test --test repo commands` writes it.
#[doc(hidden)]
pub fn markdown_table() -> String {
    let mut text =
        "| command | what it does | what differs from Redis |\n|---|---|---|\n".to_owned();
    for row in rows() {
        text.push_str(&format!("| `{}` | {} |", row.usage.replace('|', "\\|"), row.summary));
        if !row.differences.is_empty() {
            text.push_str(&format!(" {}", row.differences));
        }
        text.push_str(" |\n");
    }
    text
}

/// The reply to the subcommand `HELP` of this command.
pub fn put_subcommands(out: &mut Vec<u8>, name: &str) {
    let rows = super::find(name.as_bytes()).map_or(&[][..], |row| row.subcommands);
    let start = format!("{} ", name.to_ascii_uppercase());
    let title = format!("{start}<subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    let usage = |row: &Row| row.usage.strip_prefix(&start).unwrap_or(row.usage);
    let summaries: Vec<String> = rows.iter().map(|row| format!("    {}", row.summary)).collect();
    let lines = rows.iter().zip(&summaries).flat_map(|(row, summary)| [usage(row), summary]);
    super::resp::put_lines(out, &std::iter::once(&*title).chain(lines).collect::<Vec<_>>());
}
