//! The shell examples of the documents, run by bash in an empty directory. Every program is replaced by
//! a function that records its arguments, so the test sees what the shell makes of an example.

use crate::support::processes::{Cluster, run};
use crate::support::resp::Resp;
use raftkv_cltraft::command_line::args;
use raftkv_config::Config;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{env, fs};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// No program is found, and a pattern that matches no file is an error. The reader has set the
/// password that the Compose files use.
const PRELUDE: &str = r#"
set -u; shopt -s failglob; PATH=/nonexistent; HOME=/expanded-tilde; REDIS_PASSWORD=secret
record() { local IFS=$'\x1f'; printf '%s\x1e' "$*" >> ../calls; }
command_not_found_handle() { record "$@"; }
cd() { record cd "$@"; }
"#;

/// The language and the text of each fenced block.
fn blocks(document: &Path) -> Vec<(String, String)> {
    let text = fs::read_to_string(document).unwrap();
    let fenced = text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    fenced.map(|(language, block)| (language.to_owned(), block.to_owned())).collect()
}

/// The lines after a prompt, or the whole block if it begins with a program or a variable.
fn shell_of((language, block): &(String, String)) -> Option<String> {
    let prompted: Vec<_> = block.lines().filter_map(|it| it.trim().strip_prefix("$ ")).collect();
    let first = block.split_whitespace().next()?;
    let is_program = first.starts_with(|c: char| c.is_ascii_lowercase() || c == '.');
    let is_variable = first.starts_with(|c: char| c.is_ascii_uppercase()) && first.contains('=');
    match &**language {
        _ if !prompted.is_empty() => Some(prompted.join("\n")),
        "sh" | "bash" | "shell" => Some(block.clone()),
        "" if is_program || is_variable => Some(block.clone()),
        _ => None,
    }
}

/// Returns the calls of programs. A redirection or a pipe is meant only if it has spaces around it, and
/// a pattern only in a path.
fn run_shell(script: &str) -> Result<Vec<Vec<String>>, String> {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let name =
        format!("raftkv-example-{}-{}", std::process::id(), RUNS.fetch_add(1, Ordering::Relaxed));
    let (outer, words) =
        (env::temp_dir().join(name), script.split_whitespace().collect::<Vec<_>>());
    let after = |sign| words.windows(2).filter(move |pair| pair[0] == sign).map(|pair| pair[1]);
    let mut targets = script.split('>').skip(1).map(str::trim_start);
    if targets.any(|it| it.starts_with(['/', '~', '$']) || it.starts_with("..")) {
        return Err("it writes outside of its directory".to_owned());
    }
    let directory = outer.join("work");
    let is_relative_path =
        |word: &&&str| word.contains('/') && !word.starts_with(['/', '~', '&', '\'']);
    let patterns = words.iter().filter(is_relative_path).filter(|word| word.ends_with('*'));
    let inputs: Vec<PathBuf> =
        after("<").chain(patterns.copied()).map(|it| directory.join(it)).collect();
    fs::create_dir_all(&directory).unwrap();
    for input in &inputs {
        fs::create_dir_all(input.parent().unwrap()).and_then(|()| fs::write(input, "")).unwrap();
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "./_-".contains(c);
    let paths =
        script.split(|c| !is_plain(c)).filter(|it| it.contains('/') && !it.starts_with('-'));
    let fakes: String =
        paths.map(|it| format!("function {it} {{ record {it} \"$@\"; }}\n")).collect();
    let whole =
        format!("{PRELUDE}{fakes}{script}\nwait; [ -z \"${{!:-}}\" ] || echo 'it has a job' >&2");
    let (_, _, mut errors) = run(Command::new("bash").args(["-c", &whole]).current_dir(&directory));
    for entry in fs::read_dir(&directory).unwrap() {
        let path = entry.unwrap().path();
        let is_input = inputs.iter().any(|input| input.starts_with(&path));
        if !is_input && !after(">").any(|output| path.ends_with(output)) {
            errors += &format!("it makes the file {:?}\n", path.file_name().unwrap());
        }
    }
    let calls = fs::read_to_string(outer.join("calls")).unwrap_or_default();
    fs::remove_dir_all(&outer).unwrap();
    let calls = calls.split_terminator('\x1e').map(|call| call.split('\x1f').map(str::to_owned));
    let calls: Vec<Vec<String>> = calls.map(Iterator::collect).collect();
    for call in &calls {
        let is_a_word = |word: &str| word == call[0];
        let is_written = script.split([' ', '\n', '(', ')']).any(is_a_word);
        if !is_written || call.iter().any(|word| word.contains("/expanded-tilde")) {
            errors += &format!("it runs {call:?}\n");
        }
    }
    if errors.is_empty() { Ok(calls) } else { Err(errors) }
}

/// Whether our own programs accept the arguments, unless they have placeholders.
fn check_arguments(call: &[String]) -> Result<(), String> {
    let is_placeholder = |word: &String| word == "..." || word == "SAME_AS_THE_OTHERS";
    // An empty file stands for the reader's `redis.conf`, which this machine need not have.
    let words =
        call[1..].iter().map(|word| if word.ends_with(".conf") { "/dev/null" } else { word });
    let words = words.map(OsString::from);
    match &*call[0] {
        _ if call.iter().any(is_placeholder) => Ok(()),
        "cltraft" => args::read(words, &|_| None, "").map(drop),
        "srvraft" => Config::from_args(words, |_| None).map(drop).map_err(|it| it.0),
        _ => Ok(()),
    }
}

#[test]
fn the_shell_does_with_every_example_what_it_seems_to_say() {
    let (mut wrong, mut calls) = (Vec::new(), 0);
    let entries = ["", "docs", "docs/guides", "docs/reference", "docs/internals"]
        .into_iter()
        .flat_map(|it| fs::read_dir(Path::new(ROOT).join(it)).unwrap());
    let documents = entries.map(|entry| entry.unwrap().path());
    for document in documents.filter(|path| path.extension().is_some_and(|it| it == "md")) {
        for script in blocks(&document).iter().filter_map(shell_of) {
            let checked = run_shell(&script).and_then(|ran| {
                calls += ran.len();
                ran.iter().try_for_each(|call| check_arguments(call))
            });
            wrong.extend(
                checked.err().map(|why| format!("{}:\n{script}\n{why}", document.display())),
            );
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(calls > 100, "only {calls} commands were found");
}

#[test]
fn a_rule_without_quotes_is_noticed() {
    for rule in
        [">secret", "<secret", "~*", "~", "~shop:*", "&*", "&news", "+acl|list", "$UNSET", "'"]
    {
        assert!(run_shell(&format!("redis-cli ACL SETUSER a {rule}")).is_err(), "{rule}");
    }
    assert_eq!(
        run_shell("redis-cli '>a' '~*' > out"),
        Ok(vec![vec!["redis-cli".into(), ">a".into(), "~*".into()]])
    );
}

#[test]
fn the_examples_about_users_work_at_a_node() {
    const PASSWORD: &str = "0123456789abcdef0123456789abcdef";
    let cluster = Cluster::start(1, &["--local-admin", "on"]);
    cluster.await_log(0, "leads term");
    let (mut operator, mut logins) = (Resp::connect(&cluster, 0), 0);
    // Each block has a password of its own, so that an earlier one cannot stand in for it.
    for (number, block) in blocks(&Path::new(ROOT).join("docs/guides/users.md")).iter().enumerate()
    {
        let password = format!("{PASSWORD}{number}");
        let commands: Vec<String> = match shell_of(block) {
            Some(script) => run_shell(&script).unwrap().iter().map(|call| call.join(" ")).collect(),
            None => block.1.lines().map(str::to_owned).collect(),
        };
        for command in commands.iter().filter_map(|it| Some(&it[it.find("ACL ")?..])) {
            let reply = operator.ask(&command.replace("PASSWORD", &password));
            assert!(!reply.starts_with('-'), "{command}: {reply}");
            if let ["ACL", "SETUSER", user, ..] = command.split(' ').collect::<Vec<_>>()[..]
                && user != "default"
            {
                Resp::connect(&cluster, 0).expect(&[(&format!("AUTH {user} {password}"), "+OK")]);
                logins += 1;
            }
        }
    }
    assert!(logins >= 4, "only {logins} users were made");
}
