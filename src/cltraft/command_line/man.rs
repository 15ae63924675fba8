//! `cltraft man`: the manual pages of both programs, in the language of man(7).
//!
//! clap_mangen would write one page for each command. Here its sections are joined into one page.

use super::spec::{self, Program};
use super::table::{self, CHAPTERS};
use crate::config;
use clap::Command;
use clap_mangen::Man;
use std::io::{self, Write};

type Section = fn(&Man, &mut dyn Write) -> io::Result<()>;

/// The page of `cltraft`.
pub fn page() -> String {
    page_of(Program::Cltraft)
}

pub(super) fn page_of(program: Program) -> String {
    match program {
        Program::Cltraft => {
            let about = "With a command, cltraft sends one request or does one job. Without one, it is \
                         the demo client, which writes, reads back and verifies in a loop.";
            let mut page = head(spec::cltraft().long_about(about)) + ".SH COMMANDS\n";
            for row in table::commands() {
                let man = Man::new(spec::command(row));
                page += &format!(".SS {}\n", row.name);
                page += &body(&man, Man::render_synopsis_section);
                page += ".PP\n";
                page += &body(&man, Man::render_description_section);
                page += &body(&man, Man::render_options_section);
            }
            page.extend(CHAPTERS.iter().map(|(title, text)| chapter(title, text)));
            page + &chapter("See also", "srvraft(1)")
        }
        Program::Srvraft => {
            let mut page = head(spec::srvraft());
            page.extend(config::CHAPTERS.iter().map(|(title, text)| chapter(title, text)));
            page + &chapter("See also", "cltraft(1)")
        }
    }
}

/// The title and the sections up to the options.
fn head(command: Command) -> String {
    let (title, version) = (command.get_name().to_uppercase(), env!("CARGO_PKG_VERSION"));
    let mut page = format!(".TH {title} 1 \"\" \"raftkv {version}\" \"User Commands\"\n");
    let man = Man::new(command);
    page += &rendered(&man, Man::render_name_section);
    page += &format!(".SH SYNOPSIS\n{}", body(&man, Man::render_synopsis_section));
    page += &format!(".SH DESCRIPTION\n{}", body(&man, Man::render_description_section));
    page + &format!(".SH OPTIONS\n{}", body(&man, Man::render_options_section))
}

fn chapter(title: &str, text: &'static str) -> String {
    let man = Man::new(spec::bare(title).long_about(text));
    format!(".SH {}\n{}", title.to_uppercase(), body(&man, Man::render_description_section))
}

fn rendered(man: &Man, section: Section) -> String {
    let mut bytes = Vec::new();
    section(man, &mut bytes).expect("a Vec accepts every write");
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A section without its heading, and without the definitions that clap_mangen puts before each one.
fn body(man: &Man, section: Section) -> String {
    let text = rendered(man, section);
    text.split_inclusive('\n').skip_while(|line| !line.starts_with(".SH")).skip(1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_option(page: &str, name: &str) -> bool {
        page.contains(&format!("\\fB--{name}\\fR").replace('-', "\\-"))
    }

    #[test]
    fn every_command_and_option_is_on_the_page() {
        let page = page();
        for command in table::commands() {
            assert!(page.contains(&format!("\n.SS {}\n", command.name)), "{}", command.name);
        }
        for option in table::options() {
            assert!(has_option(&page, option.name), "--{}", option.name);
        }
    }

    #[test]
    fn every_flag_of_the_server_is_on_its_page() {
        let page = page_of(Program::Srvraft);
        for flag in config::FLAGS {
            assert!(has_option(&page, flag.name), "--{}", flag.name);
        }
    }
}
