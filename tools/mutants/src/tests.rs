//! The tests: which mutants each one reaches, and whether one fails.

use crate::Folders;
use serde_json::Value;
use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

/// Tests without processes and sockets. `lib` has those inside `src`.
pub const PROGRAMS: [&str; 3] = ["core", "lib", "sim"];
/// What they read. One mutant needs no thousand runs, and no smallest input that fails.
const VARIABLES: [(&str, &str); 8] = [
    ("SIM_SEED", "1"),
    ("SIM_RUNS", "40"),
    ("SIM_THREADS", "1"),
    ("LIARS_RUNS", "60"),
    ("PROPTEST_CASES", "32"),
    ("PROPTEST_MAX_SHRINK_ITERS", "0"),
    ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "true"),
    ("RUST_BACKTRACE", "0"),
];
pub const WORKERS: usize = 2;
/// A mutant that makes a test this much slower counts as noticed.
const SLOWER: u32 = 6;
/// A mutant that collects for ever ends here.
const MEMORY_KB_MAX: u64 = 4 << 20;

pub struct Test {
    /// One of [`PROGRAMS`].
    pub target: &'static str,
    pub program: PathBuf,
    pub name: String,
    pub took: Duration,
    /// Numbers of mutants.
    pub reaches: BTreeSet<usize>,
}

/// Calls `work` with each item, several at once, until it returns `false`.
pub fn each<T: Send>(items: Vec<T>, work: impl Fn(T) -> Result<bool, Box<dyn Error>> + Sync) {
    let items = Mutex::new(items.into_iter());
    let next = || items.lock().expect("nobody panics with the lock").next();
    let is_over = || next().is_none_or(|item| !work(item).unwrap_or_else(|e| panic!("{e}")));
    thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| while !is_over() {});
        }
    });
}

/// Its name for cargo, and its file.
pub type Program = (&'static str, PathBuf);

/// How cargo selects one of [`PROGRAMS`].
pub fn flag(target: &str) -> String {
    if target == "lib" { "--lib".to_owned() } else { format!("--test={target}") }
}

/// Builds programs with tests. `command` is `cargo test`.
pub fn build(
    mut command: Command,
    targets: &[&'static str],
) -> Result<Vec<Program>, Box<dyn Error>> {
    command.args(["--no-run", "--message-format=json"]);
    command.args(targets.iter().map(|target| flag(target)));
    let mut programs = Vec::new();
    for line in crate::output(&mut command)?.lines() {
        let built: Value = serde_json::from_str(line)?;
        if built["profile"]["test"] == true {
            let target = targets.iter().find(|target| built["target"]["name"] == **target);
            let target = target.copied().unwrap_or("lib");
            programs.extend(built["executable"].as_str().map(|file| (target, file.into())));
        }
    }
    Ok(programs)
}

/// Whether one of these tests of a program fails. Does not wait for those after it. The limit counts the
/// processor's time, because the machine may have other work.
pub fn fails(
    tree: &Path,
    program: &Path,
    names: &[&str],
    variable: Option<(&str, &str)>,
    usual: Duration,
) -> Result<bool, Box<dyn Error>> {
    let seconds = 1 + (usual * SLOWER).as_secs();
    let limited = format!("ulimit -t {seconds}; ulimit -v {MEMORY_KB_MAX}; exec \"$0\" \"$@\"");
    let mut command = Command::new("timeout");
    // Some mutants wait for ever.
    command.arg((60 + 20 * seconds).to_string()).args(["sh", "-c", &limited]).arg(program);
    command.args(["--test-threads=1", "--exact"]).args(names).current_dir(tree);
    command.envs(VARIABLES).env("CARGO_MANIFEST_DIR", tree).envs(variable);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("it was asked for")).split(b'\n');
    let has_failed = lines.map_while(Result::ok).any(|line| line.ends_with(b"... FAILED"));
    if has_failed {
        // `timeout` passes it on.
        Command::new("kill").arg(child.id().to_string()).stderr(Stdio::null()).status()?;
    }
    Ok(!child.wait()?.success() || has_failed)
}

/// Runs each test without a mutant, unless an earlier run did.
pub fn measure(folders: &Folders, programs: &[Program]) -> Result<Vec<Test>, Box<dyn Error>> {
    let mut items = Vec::new();
    for (target, program) in programs {
        let listed = crate::output(Command::new(program).arg("--list").current_dir(&folders.tree))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        items.extend(names.map(|name| ((*target, program.clone()), name.to_owned())));
    }
    let tests = Mutex::new(Vec::new());
    each(items, |(program, name)| {
        let test = measure_one(folders, program, name)?;
        tests.lock().expect("nobody panics with the lock").push(test);
        Ok(true)
    });
    Ok(tests.into_inner()?)
}

/// The file with what a test reaches is older than its program, or ends with the milliseconds it took.
fn measure_one(folders: &Folders, program: Program, name: String) -> Result<Test, Box<dyn Error>> {
    let (target, program) = program;
    let folder = folders.notes.join("reached").join(program.file_name().ok_or("no program")?);
    let path = folder.join(&name);
    let time = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    let is_known = time(&path) > time(&program)
        && fs::read_to_string(&path).is_ok_and(|text| text.ends_with("ms\n"));
    if !is_known {
        fs::create_dir_all(&folder)?;
        fs::write(&path, "")?;
        let (begun, note) = (Instant::now(), path.to_str().ok_or("the path is no text")?);
        let long = Duration::from_secs(600);
        if fails(&folders.tree, &program, &[&name], Some(("MUTANTS_REACHED", note)), long)? {
            return Err(format!("{} {name} fails without a mutant", program.display()).into());
        }
        let numbers = fs::read_to_string(&path)?;
        fs::write(&path, format!("{numbers}{} ms\n", begun.elapsed().as_millis()))?;
    }
    let text = fs::read_to_string(&path)?;
    let reaches = text.lines().filter_map(|line| line.parse().ok()).collect();
    let took = text.lines().filter_map(|line| line.strip_suffix(" ms")).next_back();
    let took = Duration::from_millis(took.unwrap_or_default().parse()?);
    Ok(Test { target, program, name, took, reaches })
}
