//! `cltraft`: see [`raftkv_cltraft`].

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    raftkv_cltraft::main(&raftkv::version::of("cltraft"))
}
