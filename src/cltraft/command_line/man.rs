//! `cltraft man`: the manual pages of both programs, in the language of man(7).
//!
//! clap_mangen would write one page for each command. Here its sections are joined into one page.

use super::spec::{self, Program};
use super::texts::CHAPTERS;
use clap::Command;
use clap_mangen::Man;
use raftkv_config as config;
use std::io::{self, Write};

type Section = fn(&Man, &mut dyn Write) -> io::Result<()>;

pub fn page(program: Program) -> String {
    match program {
        Program::Cltraft => {
            let about = "With a command, cltraft sends one request or does one job. Without one, it is \
                         the demo client, which writes, reads back and verifies in a loop.";
            let mut page = head(spec::cltraft().long_about(about)) + ".SH COMMANDS\n";
            page += &commands(&spec::cltraft(), "cltraft");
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

/// A subsection for each command below `parent`, which is typed as `path`.
fn commands(parent: &Command, path: &str) -> String {
    let mut page = String::new();
    for command in parent.get_subcommands() {
        let path = format!("{path} {}", command.get_name());
        let [about, text] = [command.get_about(), command.get_after_help()];
        let text = text.or(about).cloned().unwrap_or_default();
        let alone = command.clone().bin_name(&path).long_about(text).disable_help_flag(true);
        let man = Man::new(alone.clone().disable_help_subcommand(true));
        page += &format!(".SS {}\n", path.trim_start_matches("cltraft "));
        page += &body(&man, Man::render_synopsis_section);
        page += ".PP\n";
        page += &body(&man, Man::render_description_section);
        let explained = alone.mut_args(|arg| arg.clone().hide(arg.get_help().is_none()));
        page += &body(&Man::new(explained), Man::render_options_section);
        page += &commands(command, &path);
    }
    page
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
    let man = Man::new(Command::new(title.to_owned()).long_about(text));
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
        let (page, program) = (page(Program::Cltraft), spec::cltraft());
        for name in program.get_subcommands().map(Command::get_name) {
            assert!(page.contains(&format!("\n.SS {name}\n")), "{name}");
        }
        for name in spec::options(&program).iter().filter_map(|it| it.get_long()) {
            assert!(has_option(&page, name), "--{name}");
        }
    }

    #[test]
    fn every_flag_of_the_server_is_on_its_page() {
        let page = page(Program::Srvraft);
        for flag in config::FLAGS {
            assert!(has_option(&page, flag.name), "--{}", flag.name);
        }
    }
}
