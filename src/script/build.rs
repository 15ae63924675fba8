//! Compiles Lua.
//!
//! `lua-src` takes flags for the C compiler only from the environment, which a process cannot change
//! without unsafe code. So this script starts itself again, with our flags after those of the user.

use std::env;
use std::process::Command;

const CHILD_ARGUMENT: &str = "compile-lua";
/// Lua lets an `int` overflow for indexes such as -2^31, which only `-fwrapv` defines. The path is
/// relative, because a blank in it would split the flag.
const FLAGS: &str = "-fwrapv -I. -DLUA_USER_H=<raftkv_lua.h>";

fn main() {
    if env::args().nth(1).as_deref() == Some(CHILD_ARGUMENT) {
        return lua_src::Build::new().build(lua_src::Lua51).print_cargo_metadata();
    }
    println!("cargo::rerun-if-changed=raftkv_lua.h");
    println!("cargo::rerun-if-env-changed=CC");
    println!("cargo::rerun-if-env-changed=CFLAGS");
    let flags = format!("{} {FLAGS}", env::var("CFLAGS").unwrap_or_default());
    let mut child = Command::new(env::current_exe().expect("this script has a path"));
    child.arg(CHILD_ARGUMENT).env("CFLAGS", flags);
    assert!(child.status().expect("this script can run").success(), "Lua does not compile");
}
