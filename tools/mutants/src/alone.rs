//! Mutants for which no switch can be made: mostly those in constants. Each one gets a build of its own,
//! in a copy of the sources without switches.

use crate::list::Mutant;
use crate::tests::{self, Test};
use crate::{Folders, plant, tree};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMITS_TEST: &str = "limits::the_page_has_the_limits_of_the_program";
/// About how long it takes to build one more program with tests.
const BUILD: Duration = Duration::from_secs(5);

pub struct Alone<'a> {
    folders: &'a Folders,
    mutants: &'a [Mutant],
    tests: &'a [Test],
    /// The package, with all sources as they are.
    tree: PathBuf,
    /// The test that compares `docs/reference/limits.md` with the text of the sources. It needs no new
    /// build.
    limits: PathBuf,
}

impl<'a> Alone<'a> {
    pub fn new(
        folders: &'a Folders,
        mutants: &'a [Mutant],
        tests: &'a [Test],
        worker: usize,
    ) -> Result<Self, Box<dyn Error>> {
        let tree = folders.notes.join(format!("alone-{worker}/tree"));
        for file in tree::sources(&folders.root)? {
            let text = match &*file {
                "src/lib.rs" => tree::library(&folders.root, "")?,
                _ => fs::read_to_string(folders.root.join(&file))?,
            };
            tree::write_if_new(&tree.join(file), &text)?;
        }
        tree::surround(&folders.root, &tree)?;
        let mut cargo = Command::new("cargo");
        cargo.current_dir(&folders.root).arg("test");
        let limits = tests::build(cargo, &["repo"])?.pop().ok_or("no program for the limits")?.1;
        let alone = Alone { folders, mutants, tests, tree, limits };
        if alone.verdict(&[])? != "missed" {
            return Err(format!("{} fails without a mutant", alone.tree.display()).into());
        }
        Ok(alone)
    }

    /// `caught`, `missed`, or `unviable` if it does not compile.
    pub fn judge(&self, mutant: &Mutant, changed: &str) -> Result<&'static str, Box<dyn Error>> {
        let path = self.tree.join(&mutant.file);
        let usual = fs::read_to_string(&path)?;
        let tests = self.tests_near(mutant, &usual)?;
        fs::write(&path, changed)?;
        let verdict = self.verdict(&tests)?;
        fs::write(&path, usual)?;
        Ok(verdict)
    }

    /// The tests that reach a switch in the mutant's file, or in a file that uses its constant. They
    /// stand by program. The program comes first that reaches the most switches for its time.
    fn tests_near(&self, mutant: &Mutant, text: &str) -> Result<Vec<Vec<&Test>>, Box<dyn Error>> {
        let line = text.lines().nth(mutant.line - 1).unwrap_or_default();
        let constant = line.split_once("const ").and_then(|(_, rest)| rest.split_once(": "));
        let mut files = BTreeSet::from([mutant.file.clone()]);
        if let Some((name, _)) = constant {
            for file in tree::sources(&self.folders.root)? {
                if fs::read_to_string(self.tree.join(&file))?.contains(name) {
                    files.insert(file);
                }
            }
        }
        // A file of tables has no switch. The other files of its folder use it.
        let mut reached = self.tests.iter().flat_map(|test| &test.reaches);
        if !reached.any(|number| files.contains(&self.mutants[*number].file)) {
            let folder = Path::new(&mutant.file).parent();
            let is_beside = |file: &String| Path::new(file).parent() == folder;
            files.extend(tree::sources(&self.folders.root)?.into_iter().filter(is_beside));
        }
        let mut programs: BTreeMap<&str, (BTreeSet<usize>, Vec<&Test>)> = BTreeMap::new();
        for test in self.tests {
            let is_near = |number: &&usize| files.contains(&self.mutants[**number].file);
            let near: Vec<_> = test.reaches.iter().filter(is_near).collect();
            // A test that reaches no switch at all is about what has none.
            if !near.is_empty() || test.reaches.is_empty() {
                let (reached, tests) = programs.entry(test.target).or_default();
                reached.extend(near);
                tests.push(test);
            }
        }
        let mut programs: Vec<_> = programs.into_values().collect();
        programs.retain(|(reached, _)| !reached.is_empty());
        programs.sort_by_key(|(reached, tests)| (BUILD + took(tests)) / reached.len() as u32);
        Ok(programs.into_iter().map(|(_, tests)| tests).collect())
    }

    /// Builds the tree as it is now, and runs the tests of one program after the other.
    fn verdict(&self, programs: &[Vec<&Test>]) -> Result<&'static str, Box<dyn Error>> {
        if !compiles(tree::cargo(&self.tree, "check").arg("--lib"))? {
            return Ok("unviable");
        }
        if tests::fails(&self.tree, &self.limits, &[LIMITS_TEST], None, BUILD)? {
            return Ok("caught");
        }
        for tests in programs {
            let (cargo, target) = (|| tree::cargo(&self.tree, "test"), tests[0].target);
            // A test may use the constant in a way that the compiler refuses.
            if !compiles(cargo().arg("--no-run").arg(tests::flag(target)))? {
                return Ok("unviable");
            }
            let mut built = tests::build(cargo(), &[target])?;
            let (_, program) = built.pop().ok_or("cargo has built no program")?;
            let names: Vec<&str> = tests.iter().map(|test| &*test.name).collect();
            if tests::fails(&self.tree, &program, &names, None, took(tests))? {
                return Ok("caught");
            }
        }
        Ok("missed")
    }
}

/// The whole text of the file with each of these mutants. One call lists all, because a call takes long.
pub fn texts(root: &Path, mutants: &[&Mutant]) -> Result<Vec<String>, Box<dyn Error>> {
    let place = |mutant: &Mutant| format!("{}:{}:{}: ", mutant.file, mutant.line, mutant.column);
    let mut list = Command::new("cargo");
    list.current_dir(root).args(["mutants", "--list", "--json"]);
    let places: Vec<String> = mutants.iter().map(|mutant| place(mutant)).collect();
    list.args(["--re", &format!("^({})", places.join("|"))]);
    let listed: Vec<Value> = serde_json::from_str(&crate::output(&mut list)?)?;
    let changed = |mutant: &&Mutant| {
        let found = listed.iter().find(|found| found["name"] == place(mutant) + &mutant.what);
        let found = found.ok_or("cargo-mutants has forgotten a mutant")?;
        let text = fs::read_to_string(root.join(&mutant.file))?;
        let offset = |side: &str| {
            let number = |name: &str| found["span"][side][name].as_u64().unwrap_or(1) as usize - 1;
            let line: usize = text.split_inclusive('\n').take(number("line")).map(str::len).sum();
            line + text[line..].chars().take(number("column")).map(char::len_utf8).sum::<usize>()
        };
        let new = found["replacement"].as_str().ok_or("a mutant has no replacement")?;
        Ok([&text[..offset("start")], new, &text[offset("end")..]].concat())
    };
    mutants.iter().map(changed).collect()
}

/// False only if the compiler names a place in the sources. Any other failure of `cargo` says nothing
/// about the mutant, and is an error.
fn compiles(cargo: &mut Command) -> Result<bool, Box<dyn Error>> {
    let output = cargo.arg("--message-format=json").output()?;
    let messages = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(true);
    }
    let mut errors = String::from_utf8_lossy(&output.stderr).into_owned();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        if plant::place_of_error(&message).is_some() {
            return Ok(false);
        }
        errors += message["message"]["rendered"].as_str().unwrap_or_default();
    }
    Err(errors.into())
}

fn took(tests: &[&Test]) -> Duration {
    tests.iter().map(|test| test.took).sum()
}
