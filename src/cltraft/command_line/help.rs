//! The texts of `--help`.

use super::spec;
use super::table::{self, CHAPTERS, CommandRow, OptionRow};

const OVERVIEW: &str = "\
{name}: {about}

Usage: {usage}

Without a command, it is the demo client, which writes, reads back and verifies in a loop.
'cltraft help COMMAND' shows the options of a command.

{all-args}{after-help}";

/// `cltraft --help`. Each form of a command has a line, with its arguments.
pub fn overview() -> String {
    let forms = table::commands().flat_map(|command| {
        command.forms.iter().map(|(arguments, summary)| {
            spec::bare(format!("{} {arguments}", command.name).trim_end()).about(summary)
        })
    });
    let chapters: Vec<String> =
        CHAPTERS.iter().map(|(title, text)| format!("{title}:\n{text}")).collect();
    let command = spec::cltraft().subcommands(forms).after_help(chapters.join("\n"));
    command.help_template(OVERVIEW).render_help().to_string()
}

/// `cltraft help COMMAND`.
pub fn of(row: &CommandRow) -> String {
    let command = spec::command(row);
    let text = command.get_long_about().cloned().unwrap_or_default();
    let template = match row.options {
        [] => "Usage: {usage}{after-help}",
        _ => "Usage: {usage}\n\n{all-args}{after-help}",
    };
    command.after_help(text).help_template(template).render_help().to_string()
}

impl OptionRow {
    /// `--ttl TIME`, or `-h, --help`.
    pub fn written(&self) -> String {
        let name = match self.name {
            "help" => "-h, --help".to_owned(),
            "version" => "-V, --version".to_owned(),
            name => format!("--{name}"),
        };
        format!("{name} {}", self.value).trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_wider_than_most_terminals() {
        let texts = table::commands().map(of).chain([overview()]);
        for text in texts {
            for line in text.lines() {
                assert!(line.chars().count() <= spec::COLUMNS, "{line}");
            }
        }
    }
}
