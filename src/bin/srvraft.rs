//! `srvraft`: see [`raftkv_server::program`].

#![forbid(unsafe_code)]

use raftkv::version;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    raftkv_server::program::main(|| version::of("srvraft"), version::of_redis_server)
}
