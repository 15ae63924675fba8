//! The command about users.

use super::{CommandRow, FILE, option};

pub const USER: CommandRow = CommandRow {
    name: "user",
    synonyms: &["users", "acl", "auth", "passwd"],
    forms: &[
        ("add NAME [RULE ...]", "create a user with a password and ACL rules"),
        ("set NAME RULE ...", "apply more ACL rules to a user"),
        ("passwd NAME", "change the password of a user"),
        ("delete NAME", "delete a user, and close its connections"),
        ("get NAME", "show one user"),
        ("list", "a table of all users"),
        ("auth enable|disable", "whether clients have to log in"),
    ],
    options: &[
        option("new-password-file", FILE, "read the new password from FILE ('-': standard input)"),
        option("generate-password", "", "make a random password, and print only that"),
        option("no-password", "", "no password: the user logs in with a TLS certificate"),
        option("keep-old", "", "passwd: the old passwords stay valid, too"),
    ],
    about: "\
Users are those of Redis's ACL, and count in every protocol. A RULE is one of ACL SETUSER:
~shop:* for keys, &shop:* for channels, +get or -@admin for commands, on or off. Quote rules
for the shell. One argument may have several. Put -- before an argument that begins with '-'.
A new user is on, and may do only what its rules allow.

add and passwd prompt for the new password on a terminal, and else read it from standard input.
One under 22 characters gets a warning. --user and --password-file say who runs the command.

At first, clients need not log in: they are the user 'default', which may do everything.
'auth enable' turns that user off. It is refused unless another user may run all commands.
'auth disable' gives 'default' all its rights back.

Exits with 1 if there is no such user, or if the user to add exists.
",
    examples: &[
        "cltraft user add admin '~* &* +@all' --generate-password > admin.password",
        "cltraft user add shop '~shop:* &shop:* +@all -@admin -@dangerous'",
        "cltraft user auth enable",
        "cltraft --user admin --password-file admin.password user list",
    ],
};
