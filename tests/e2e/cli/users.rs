//! `cltraft user` against real nodes.

use crate::support::processes::Cluster;
use crate::support::resp::Resp;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};

const PASSWORD: &str = "0123456789abcdef0123456789abcdef";

fn command(cluster: &Cluster, words: &[&str]) -> Command {
    let servers: Vec<String> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &servers.join(","), "--timeout", "1m", "user"]);
    command.args(words).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// The exit status, standard output and standard error.
fn answer(command: &mut Command, input: &str) -> (i32, String, String) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(input.as_bytes()).unwrap();
    drop(writer);
    let output = command.stdin(reader).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn can_log_in(cluster: &Cluster, user: &str, password: &str) -> bool {
    Resp::connect(cluster, cluster.await_leader()).ask(&format!("AUTH {user} {password}")) == "+OK"
}

#[test]
fn the_first_user_turns_authentication_on_without_locking_the_operator_out() {
    let cluster = Cluster::start(3, &[]);
    let anonymous = |words: &[&str]| answer(&mut command(&cluster, words), "");
    assert_eq!(anonymous(&["add", "shop", "~* +@all -@admin", "--no-password"]).0, 0);
    let (status, _, why) = anonymous(&["auth", "enable"]);
    assert!(status == 3 && why.contains("locked out"), "{why}");

    let (status, password, note) =
        anonymous(&["add", "admin", "~* &* +@all", "--generate-password"]);
    assert!(status == 0 && note.contains("cltraft user auth enable"), "{note}");
    assert_eq!(anonymous(&["auth", "enable"]).1, "user default is off: clients have to log in\n");
    for words in [&["list"][..], &["auth", "disable"]] {
        assert_eq!(anonymous(words).0, 3, "{words:?}");
    }

    let admin = |words: &[&str]| {
        // As in a Secret that was made from this output, the password ends in a newline.
        let login = [("RAFTKV_USER", "admin"), ("RAFTKV_PASSWORD", &password[..])];
        answer(command(&cluster, words).envs(login), "")
    };
    let expected = "\
USER     STATE  PASSWORDS  RULES
admin    on     1          ~* &* +@all
default  off    nopass     ~* &* +@all
shop     on     0          ~* +@all -@admin
";
    assert_eq!(admin(&["list"]), (0, expected.to_owned(), String::new()));
    let (status, _, why) = admin(&["delete", "admin"]);
    assert!(status == 3 && why.contains("locked out"), "{why}");
    assert_eq!(admin(&["auth", "disable"]).0, 0);
    assert_eq!(anonymous(&["list"]).0, 0);
    assert_eq!(anonymous(&["delete", "admin"]).0, 0);
}

#[test]
fn a_user_is_added_changed_and_deleted() {
    let cluster = Cluster::start(1, &[]);
    let user = |words: &[&str], input: &str| answer(&mut command(&cluster, words), input);
    assert_eq!(user(&["add", "shop", "~shop:*", "+get"], PASSWORD).1, "user shop is added\n");
    assert_eq!(user(&["set", "shop", "--", "-get", "+set"], "").0, 0);
    let json = r#"{"user":"shop","enabled":true,"nopass":false,"passwords":1,"rules":["~shop:*","-@all","-get","+set"]}"#;
    assert_eq!(user(&["get", "shop", "--output", "json"], "").1.trim_end(), json);

    let (second, third) = (format!("{PASSWORD}2"), format!("{PASSWORD}3"));
    assert_eq!(user(&["passwd", "shop", "--keep-old"], &format!("{second}\r\n")).0, 0);
    assert!(can_log_in(&cluster, "shop", PASSWORD) && can_log_in(&cluster, "shop", &second));
    let file = cluster.data_dir(0).with_extension("password");
    std::fs::write(&file, format!("\n{third}\n")).unwrap();
    assert_eq!(user(&["passwd", "shop", "--new-password-file", file.to_str().unwrap()], "").0, 0);
    assert!(can_log_in(&cluster, "shop", &third) && !can_log_in(&cluster, "shop", &second));

    for (words, input, status, why) in [
        (&["add", "shop"][..], PASSWORD, 1, "shop: the user exists"),
        (&["passwd", "nobody"], PASSWORD, 1, "nobody: no such user"),
        (
            &["passwd", "shop", "--keep-old"],
            "short\n",
            0,
            "fewer than 22 characters may be guessed",
        ),
        (&["passwd", "shop"], "", 3, "standard input has no password"),
        (&["passwd", "shop"], &"x".repeat(5000), 3, "at most 4096 bytes"),
        (&["set", "shop", "+role:none"], "", 3, "there is no such role"),
        (&["set", "shop", "+frobnicate"], "", 2, "cannot use the rule '+frobnicate'"),
        (&["set", "shop", ">secret"], "", 0, "fewer than 22 characters may be guessed"),
        (&["list", "--no-password"], "", 2, "does not belong to 'user list'"),
        (&["delete", "default"], "", 3, "cannot be deleted"),
        (&["delete", "shop"], "", 0, ""),
        (&["delete", "shop"], "", 1, "no such user"),
        (&["get", "shop"], "", 1, "no such user"),
    ] {
        let answer = user(words, input);
        assert!(answer.0 == status && answer.2.contains(why), "{words:?}: {answer:?}");
    }
}

#[test]
fn a_terminal_is_asked_twice_and_does_not_show_the_password() {
    let cluster = Cluster::start(1, &[]);
    let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    grantpt(&master).and_then(|()| unlockpt(&master)).unwrap();
    let name = ptsname(&master, Vec::new()).unwrap();
    let terminal = File::options().read(true).write(true).open(OsStr::from_bytes(name.as_bytes()));
    let terminal = terminal.unwrap();
    let mut command = command(&cluster, &["add", "ann"]);
    let child = command.stdin(terminal.try_clone().unwrap()).stderr(terminal).spawn().unwrap();
    let (mut master, mut shown) = (File::from(master), String::new());
    for prompt in ["New password of ann: ", "Type it again: "] {
        while !shown.ends_with(prompt) {
            let mut byte = [0];
            master.read_exact(&mut byte).unwrap();
            shown.push(char::from(byte[0]));
        }
        writeln!(master, "{PASSWORD}").unwrap();
    }
    assert!(child.wait_with_output().unwrap().status.success());
    assert!(!shown.contains(PASSWORD) && can_log_in(&cluster, "ann", PASSWORD), "{shown}");
}
