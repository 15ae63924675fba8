//! `cltraft completion`: scripts that let a shell complete commands, options and their choices.

use super::spec::{self, Program};
use super::table;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Shell {
    pub fn named(name: &[u8]) -> Option<Shell> {
        match name {
            b"bash" => Some(Shell::Bash),
            b"zsh" => Some(Shell::Zsh),
            b"fish" => Some(Shell::Fish),
            _ => None,
        }
    }
}

/// The script for `cltraft`.
pub fn script(shell: Shell) -> String {
    script_of(Program::Cltraft, shell)
}

pub(super) fn script_of(program: Program, shell: Shell) -> String {
    let mut command = match program {
        Program::Cltraft => {
            spec::cltraft().subcommands(table::commands().map(spec::command_with_words))
        }
        Program::Srvraft => spec::srvraft(),
    };
    let shell = match shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    String::from_utf8_lossy(&script).into_owned()
}
