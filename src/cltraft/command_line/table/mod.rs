//! All commands and options of `cltraft`.

mod cluster;
mod keys;
mod load;
mod locks;
mod undo;
mod users;

/// A command.
#[derive(Debug, PartialEq, Eq)]
pub struct CommandRow {
    /// Empty for the demo client.
    pub name: &'static str,
    /// What people may type instead, from other stores.
    pub synonyms: &'static [&'static str],
    /// The arguments of each form, and what it does.
    pub forms: &'static [(&'static str, &'static str)],
    pub options: &'static [OptionRow],
    /// Paragraphs after the usage.
    pub about: &'static str,
    pub examples: &'static [&'static str],
}

/// An option.
#[derive(Debug, PartialEq, Eq)]
pub struct OptionRow {
    pub name: &'static str,
    /// What its value is called, or the choices with a `|` between them. Empty: it takes none.
    pub value: &'static str,
    pub help: &'static str,
}

/// The values of this name may have any bytes. All others are text.
pub const BYTES: &str = "KEY";
/// The arguments of this name are files.
pub const FILE: &str = "FILE";

/// Commands that [`COMMANDS`] lacks, because its length is a part of its public type. Add new ones here.
const MORE_COMMANDS: &[&CommandRow] = &[
    &cluster::ARCHIVE,
    &undo::UNDO,
    &undo::HISTORY,
    &cluster::REWIND,
    &cluster::IMPORT,
    &cluster::EXPORT,
    &users::USER,
    &cluster::QUEUES,
    &load::DEMO,
];

/// All commands, in the order of the help, which ends with the three that are about the program itself.
pub(crate) fn commands() -> impl Iterator<Item = &'static CommandRow> {
    let (first, last) = COMMANDS.split_at(COMMANDS.len() - 3);
    first.iter().chain(MORE_COMMANDS).chain(last).copied()
}

/// The commands of version 0.1.0.
pub const COMMANDS: [&CommandRow; 28] = [
    &keys::GET,
    &keys::PUT,
    &keys::DEL,
    &keys::CAS,
    &keys::INCR,
    &keys::TTL,
    &keys::EXPIRE,
    &keys::SCAN,
    &keys::CHANGES,
    &locks::LOCK,
    &locks::ELECT,
    &locks::OBSERVE,
    &locks::LEASE,
    &cluster::STATUS,
    &cluster::WHY,
    &cluster::DIGEST,
    &cluster::MEMBER,
    &cluster::TRANSFER,
    &cluster::LABEL_LEADER,
    &cluster::BACKUP,
    &cluster::RESTORE,
    &cluster::CHECK,
    &cluster::CERTS,
    &load::BENCH,
    &load::VERIFY,
    &HELP,
    &COMPLETION,
    &MAN,
];

/// The earlier name of [`DEMO_CLIENT`].
pub const MAIN_JOB: CommandRow = DEMO_CLIENT;

/// What runs without a command.
pub const DEMO_CLIENT: CommandRow = CommandRow {
    name: "",
    synonyms: &[],
    forms: &[("", "write, read back, verify, for ever")],
    options: &[
        option("interval", "TIME", "pause between a read and the next write (2s; 0: none)"),
        option("count", "N", "end after N writes and reads"),
        option("prefix", "TEXT", "goes before each key (demo/), so that clients do not collide"),
        option(
            "listen",
            "ADDR",
            "answer probes at this address and port (0.0.0.0:7000 if MISUBDOMINIODNS is set, else \
             off; also RAFTKV_CLIENT_LISTEN)",
        ),
    ],
    about: "",
    examples: &[],
};

/// These belong to every command.
pub const COMMON: &[OptionRow] = &[
    option("servers", "LIST", "host:port,host:port,... (see below)"),
    option("timeout", "TIME", "give up after this time (10s; 0: never)"),
    option("tls-ca", FILE, "speak TLS; the servers' certificates come from this CA (see below)"),
    option("tls-cert", FILE, "the client's own certificate, if the servers want one"),
    option("tls-key", FILE, "its private key"),
    option(
        "user",
        "NAME",
        "the user to log in as (else from RAFTKV_USER, else default); needs a password",
    ),
    option("password-file", "FILE", "a file with the password (else from RAFTKV_PASSWORD)"),
    option("output", "table|json", "how answers are written (table)"),
    option(
        "lang",
        "en|es",
        "language of the demo client's lines (else from LC_ALL, LC_MESSAGES, LANG)",
    ),
    option("help", "", "this text; after a command: more about it"),
    option("version", "", "version, commit, and versions of the formats"),
];

const HELP: CommandRow = CommandRow {
    name: "help",
    synonyms: &[],
    forms: &[("[COMMAND]", "this text, or more about one command")],
    options: &[],
    about: "Prints the list of all commands, or more about one.\n",
    examples: &["cltraft help cas"],
};

const COMPLETION: CommandRow = CommandRow {
    name: "completion",
    synonyms: &["complete"],
    forms: &[("bash|zsh|fish [PROGRAM]", "a completion script for the shell")],
    options: &[],
    about: "\
Prints a script that lets the shell complete commands and options. Load it in the startup file
of the shell. PROGRAM is cltraft (the default) or srvraft.
",
    examples: &[
        "echo 'source <(cltraft completion bash)' >> ~/.bashrc",
        "echo 'source <(cltraft completion zsh)' >> ~/.zshrc",
        "cltraft completion fish > ~/.config/fish/completions/cltraft.fish",
        "cltraft completion bash srvraft > /etc/bash_completion.d/srvraft",
    ],
};

const MAN: CommandRow = CommandRow {
    name: "man",
    synonyms: &["manual"],
    forms: &[("[PROGRAM]", "the manual page, for man")],
    options: &[],
    about: "Prints the manual page of PROGRAM: cltraft (the default) or srvraft.\n",
    examples: &["cltraft man > cltraft.1; man ./cltraft.1", "cltraft man srvraft > srvraft.1"],
};

const fn option(name: &'static str, value: &'static str, help: &'static str) -> OptionRow {
    OptionRow { name, value, help }
}

pub fn find(name: &str) -> Option<&'static CommandRow> {
    commands().find(|command| command.name == name)
}

/// All options, those of the demo client and those of all commands included. Some come more than once.
pub fn options() -> impl Iterator<Item = &'static OptionRow> {
    let commands = commands().chain([&DEMO_CLIENT]);
    COMMON.iter().chain(commands.flat_map(|command| command.options))
}

impl CommandRow {
    /// How to write it, in words: `cltraft cas KEY OLD NEW, or cltraft cas --absent KEY NEW`.
    pub fn usage(&self) -> String {
        let forms = self.forms.iter().map(|(arguments, _)| self.written(arguments));
        forms.collect::<Vec<_>>().join(", or ")
    }

    pub fn written(&self, arguments: &str) -> String {
        ["cltraft", self.name, arguments].join(" ").trim_end().to_owned()
    }

    /// The first argument of each form.
    pub(super) fn first_words(&self) -> impl Iterator<Item = &'static str> {
        self.forms.iter().filter_map(|(arguments, _)| arguments.split(' ').next())
    }

    /// One line about it: what it does, or the words that choose among its many forms.
    pub(super) fn summary(&self) -> String {
        match self.forms {
            [(_, summary)] | [(_, summary), _] => (*summary).to_owned(),
            _ => self.first_words().collect::<Vec<_>>().join(", "),
        }
    }

    pub fn has(&self, option: &str) -> bool {
        self.options.iter().chain(COMMON).any(|row| row.name == option)
    }
}

impl OptionRow {
    pub fn choices(&self) -> Option<impl Iterator<Item = &'static str>> {
        self.value.contains('|').then(|| self.value.split('|'))
    }
}

/// What the help of everything and the manual page have after the options.
pub const CHAPTERS: &[(&str, &str)] = &[
    (
        "Arguments",
        "\
Options may come anywhere. Nothing after -- is an option. A TIME is written 500ms, 2s, 1.5s, 2m
or 1h.
",
    ),
    (
        "Servers",
        "\
Their addresses come from --servers, else from the variable RAFTKV_SERVERS. Else, if
MISUBDOMINIODNS is set (in Kubernetes), they are raft-0.$MISUBDOMINIODNS:6000 and so on
(RAFTKV_REPLICAS of them, or 3; RAFTKV_PREFIX instead of 'raft'). Else they are 127.0.0.1:6000,
127.0.0.1:6001 and 127.0.0.1:6002. A host without a port means port 6000.

An address may be a URL, redis://user:password@host:port/0, or rediss:// with --tls-ca. Its
default port is 6379. Keep a URL with a password in RAFTKV_SERVERS, because other users of the
machine can read a command line.
",
    ),
    (
        "TLS",
        "\
With --tls-ca, the client speaks TLS. The certificate of each server must be for the host that
is in its address. The variables RAFTKV_TLS_CA, RAFTKV_TLS_CERT and RAFTKV_TLS_KEY do the same.
'cltraft certs' makes certificates that last a year.
",
    ),
    (
        "Output",
        "\
With --output json, an answer is one object on one line (scan: one for each key). A key or
value that is UTF-8 is a string under its name. Any other is base64 under NAME_base64. Errors
are still text on standard error, with the same exit status. Colours are only for terminals,
and NO_COLOR turns them off.

The demo client never blocks on its output. A line waits a second for a slow reader. Then it is
dropped and counted, and the count follows when the reader continues. The progress of bench,
verify, changes, backup and restore works in the same way. If the reader of standard output
exits, the demo client exits, unless it answers probes (--listen). Other output waits for its
reader. If it cannot be written, the exit status is 3, or 4 after a write.
",
    ),
    (
        "Exit status",
        "  0  done
  1  the answer is no: key missing, not swapped, wrong value read, cluster not healthy
  2  wrong command line
  3  not done: nothing was changed
  4  outcome unknown: the write may or may not have been applied; also if it was, but its
     answer cannot be printed
",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_takes_the_same_kind_of_value_wherever_it_is() {
        for one in options() {
            for other in options().filter(|other| other.name == one.name) {
                let kind = |row: &OptionRow| (row.value.is_empty(), row.value == BYTES);
                assert_eq!(kind(one), kind(other), "--{}", one.name);
            }
        }
    }

    #[test]
    fn no_name_comes_twice_and_no_synonym_is_a_command() {
        for (at, command) in commands().enumerate() {
            assert!(!commands().take(at).any(|other| other.name == command.name));
            for synonym in command.synonyms {
                assert_eq!(find(synonym), None, "{synonym}");
            }
        }
    }
}
