//! Runs the tests with one mutant after the other, until one of them fails.

use crate::Folders;
use crate::alone::{self, Alone};
use crate::list::Mutant;
use crate::plant::Planted;
use crate::tests::{Test, WORKERS, each, fails};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The order of the mutants, so that a run which is ended early has tried some of every file.
const SEED: u64 = 1;
/// Tests of one program run in one process if each takes less than this many times as long as the
/// quickest, which shows how long a process takes to start.
const QUICK: u32 = 10;
/// Those that do the same as the program, each below a reason that begins with `#`.
const EQUIVALENT: &str = include_str!("../equivalent.txt");

/// The newest verdict on each mutant.
fn verdicts(results: &Path) -> BTreeMap<String, String> {
    let text = fs::read_to_string(results).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once('\t'));
    lines.map(|(verdict, name)| (name.to_owned(), verdict.to_owned())).collect()
}

/// Tests of one program that run in one process, and how long they take.
type Run<'a> = (Duration, &'a Path, Vec<&'a str>);

/// The tests that reach a mutant, the quickest first.
fn runs(tests: &[Test], number: usize) -> Vec<Run<'_>> {
    let mut runs: BTreeMap<(&Path, &str), Run> = BTreeMap::new();
    let quick = tests.iter().map(|test| test.took).min().unwrap_or_default() * QUICK;
    for test in tests.iter().filter(|test| test.reaches.contains(&number)) {
        let alone = if test.took < quick { "" } else { &test.name };
        let run =
            runs.entry((&test.program, alone)).or_insert((Duration::ZERO, &test.program, vec![]));
        run.0 += test.took;
        run.2.push(&test.name);
    }
    let mut runs: Vec<_> = runs.into_values().collect();
    runs.sort();
    runs
}

pub fn judge(
    folders: &Folders,
    tests: &[Test],
    mutants: &[Mutant],
    planted: &Planted,
    paths: &[String],
    until: Instant,
) -> Result<(), Box<dyn Error>> {
    let results = folders.notes.join("results.txt");
    let equivalent: BTreeSet<&str> =
        EQUIVALENT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let names: BTreeSet<&str> = mutants.iter().map(|mutant| &*mutant.name).collect();
    for unknown in equivalent.difference(&names) {
        println!("equivalent.txt has a mutant that is gone: {unknown}");
    }
    let is_asked = |mutant: &Mutant| {
        !equivalent.contains(&*mutant.name)
            && (paths.is_empty() || paths.iter().any(|path| mutant.file.starts_with(path)))
    };
    let asked: Vec<usize> = planted
        .switched
        .union(&planted.alone)
        .copied()
        .filter(|number| is_asked(&mutants[*number]))
        .collect();
    let known = verdicts(&results);
    let verdict = |number: &usize| known.get(&mutants[*number].name).map(String::as_str);
    let mut left = asked.clone();
    left.retain(|number| matches!(verdict(number), None | Some("missed")));
    fastrand::Rng::with_seed(SEED).shuffle(&mut left);
    left.sort_by_key(|number| verdict(number).is_some());
    let file = OpenOptions::new().append(true).create(true).open(&results)?;
    // One call, as several threads write.
    let note = |verdict: &str, number: usize| {
        (&file).write_all(format!("{verdict}\t{}\n", mutants[number].name).as_bytes())
    };
    let (switched, left): (Vec<_>, Vec<_>) =
        left.into_iter().partition(|number| planted.switched.contains(number));
    each(switched, |number| {
        let switch = number.to_string();
        let mut verdict = "missed";
        for (took, program, names) in runs(tests, number) {
            if fails(&folders.tree, program, &names, Some(("MUTANT", &switch)), took)? {
                verdict = "caught";
                break;
            }
        }
        note(verdict, number)?;
        Ok(Instant::now() < until)
    });
    if !left.is_empty() && Instant::now() < until {
        let copies = (0..WORKERS).map(|worker| Alone::new(folders, mutants, tests, worker));
        let free = Mutex::new(copies.collect::<Result<Vec<_>, _>>()?);
        let free = || free.lock().expect("nobody panics with the lock");
        let wanted: Vec<&Mutant> = left.iter().map(|number| &mutants[*number]).collect();
        let texts = alone::texts(&folders.root, &wanted)?;
        each(left.into_iter().zip(texts).collect(), |(number, text)| {
            let copy = free().pop().ok_or("each worker has a copy")?;
            note(copy.judge(&mutants[number], &text)?, number)?;
            free().push(copy);
            Ok(Instant::now() < until)
        });
    }
    match report(&verdicts(&results), asked.iter().map(|number| &mutants[*number])) {
        0 => Ok(()),
        missed => Err(format!("{missed} mutants were missed").into()),
    }
}

/// Prints the share of each room, and every mutant that no test has noticed. Returns how many those are.
fn report<'a>(
    verdicts: &BTreeMap<String, String>,
    mutants: impl Iterator<Item = &'a Mutant>,
) -> u32 {
    let mut rooms: BTreeMap<&str, (u32, u32)> = BTreeMap::new();
    for mutant in mutants {
        let verdict = verdicts.get(&mutant.name).filter(|verdict| *verdict != "unviable");
        let Some(verdict) = verdict else { continue };
        let room = rooms.entry(mutant.file.split('/').nth(1).unwrap_or_default()).or_default();
        room.0 += u32::from(verdict == "caught");
        room.1 += 1;
        if verdict != "caught" {
            println!("missed: {} (line {})", mutant.name, mutant.line);
        }
    }
    for (room, &(caught, all)) in &rooms {
        println!(
            "{room:10} {caught:5} of {all:5} caught, {:.1} %",
            100.0 * f64::from(caught) / f64::from(all)
        );
    }
    rooms.values().map(|(caught, all)| all - caught).sum()
}
