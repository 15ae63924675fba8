//! `cltraft completion`: scripts that let a shell complete commands, options and their choices.

use super::spec::{self, Program};
use clap::{Arg, ValueEnum};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub fn script(program: Program, shell: Shell) -> String {
    let mut command = match program {
        Program::Cltraft => {
            let cltraft = spec::cltraft().mut_arg("lang", |it| it.value_parser(["en", "es"]));
            let names: Vec<_> =
                cltraft.get_subcommands().map(|it| it.get_name().to_owned()).collect();
            let with_names = |topic: Arg| topic.value_parser(names);
            cltraft.mut_subcommand("help", |help| help.mut_arg("command", with_names))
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
