//! The tables of limits in the manual agree with the constants in `src/` and the defaults of the flags.
//! `UPDATE=1 cargo test --test repo limits` writes them.

use raftkv_config::Config;
use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/limits.md");
const SOURCE: &str = "src";

/// A constant in the source.
struct Constant {
    /// `kv/costs/limits` for a constant of `src/kv/costs/limits.rs`, `kv` for one of `src/kv/lib.rs`.
    module: String,
    /// Its value as written, such as `4 * 1024`.
    expression: String,
}

enum Value {
    Number(u64),
    Microseconds(u64),
}

/// By name. Several modules may use the same name.
#[derive(Default)]
struct Constants(BTreeMap<String, Vec<Constant>>);

impl Constants {
    fn read(&mut self, folder: &Path) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                self.read(&path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(SOURCE).unwrap().with_extension("");
                let name = name.to_str().unwrap();
                let module =
                    name.strip_suffix("/mod").or(name.strip_suffix("/lib")).unwrap_or(name);
                self.read_file(module, &fs::read_to_string(&path).unwrap());
            }
        }
    }

    fn read_file(&mut self, module: &str, source: &str) {
        let code = source.lines().map(|line| line.split("//").next().unwrap_or_default());
        let code = code.collect::<Vec<_>>().join("\n");
        for rest in code.split("const ").skip(1) {
            let Some((name, rest)) = rest.split_once(": ") else { continue };
            let Some((_, rest)) = rest.split_once('=') else { continue };
            let Some((expression, _)) = rest.split_once(';') else { continue };
            let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
            let constant = Constant { module: module.to_owned(), expression };
            self.0.entry(name.to_owned()).or_default().push(constant);
        }
    }

    /// The constant that `NAME` or `module::NAME` means.
    fn find(&self, path: &str) -> &Constant {
        let (module, name) = path.rsplit_once("::").unwrap_or(("", path));
        let found = self.0.get(name).map(Vec::as_slice).unwrap_or_default();
        let last = |constant: &&Constant| constant.module.rsplit('/').next() == Some(module);
        let any = |constant: &&Constant| constant.module.split('/').any(|part| part == module);
        let exact: Vec<&Constant> = found.iter().filter(last).collect();
        let fitting = match (module, exact.is_empty()) {
            ("", _) => found.iter().collect(),
            (_, true) => found.iter().filter(any).collect(),
            (_, false) => exact,
        };
        match fitting[..] {
            [constant] => constant,
            [] => panic!("src/ has no constant {path}"),
            _ => panic!("several modules have a constant {path}: write module::{name}"),
        }
    }

    fn value(&self, path: &str) -> Value {
        let expression = &self.find(path).expression;
        for (unit, microseconds) in [("secs", 1_000_000), ("millis", 1000), ("micros", 1)] {
            let inner = expression.strip_prefix(&format!("Duration::from_{unit}("));
            if let Some(inner) = inner.and_then(|inner| inner.strip_suffix(')')) {
                return Value::Microseconds(self.number(inner) * microseconds);
            }
        }
        Value::Number(self.number(expression))
    }

    fn number(&self, expression: &str) -> u64 {
        if let Some((left, right)) = expression.rsplit_once(" << ") {
            return self.number(left) << self.number(right);
        }
        if let Some((left, right)) = expression.rsplit_once(" / ") {
            return self.number(left) / self.number(right);
        }
        if let Some((left, right)) = expression.rsplit_once(" * ") {
            return self.number(left) * self.number(right);
        }
        let word = expression.split(" as ").next().unwrap_or_default();
        match word.starts_with(|first: char| first.is_ascii_digit()) {
            true => word.replace('_', "").parse().unwrap(),
            false => self.number(&self.find(word).expression),
        }
    }

    /// The value as the page shows it. The constant's name says whether it is a size.
    fn shown(&self, path: &str) -> String {
        let number = match self.value(path) {
            Value::Number(number) => number,
            Value::Microseconds(time) if time % 1_000_000 == 0 => {
                return format!("{} s", time / 1_000_000);
            }
            Value::Microseconds(time) if time % 1000 == 0 => return format!("{} ms", time / 1000),
            Value::Microseconds(time) => return format!("{time} us"),
        };
        let (is_size, is_large) = (path.contains("BYTES"), number >= 64 * 1024);
        let byte = if is_size { "B" } else { "" };
        match number {
            _ if number % (1 << 20) == 0 => format!("{} Mi{byte}", number >> 20),
            _ if number % 1024 == 0 && (is_size || is_large) => {
                format!("{} Ki{byte}", number >> 10)
            }
            _ if is_size => format!("{number} bytes"),
            _ => number.to_string(),
        }
    }
}

/// The default of a flag, if `--help` shows one.
fn default(flag: &str) -> Option<String> {
    let help = Config::help();
    let line = help.lines().find(|line| line.split_whitespace().next() == Some(flag));
    let line = line.unwrap_or_else(|| panic!("srvraft has no flag {flag}"));
    let (_, default) = line.strip_suffix(']')?.rsplit_once(" [")?;
    let unit = default.find(|c: char| !c.is_ascii_digit()).unwrap_or(default.len());
    let (number, unit) = default.split_at(unit);
    Some(format!("{number} {unit}").trim().to_owned())
}

/// The row with the values of the program.
fn renewed(row: &str, constants: &Constants) -> String {
    let mut cells: Vec<String> = row.split(" | ").map(str::to_owned).collect();
    if !row.starts_with("| ") || cells.len() != 4 {
        return row.to_owned();
    }
    let names: Vec<&str> = cells[1].split('`').skip(1).step_by(2).collect();
    let values: Option<Vec<String>> = names
        .iter()
        .map(|name| match name.starts_with("--") {
            true => default(name),
            false => Some(constants.shown(name)),
        })
        .collect();
    if let Some(values) = values.filter(|values| !values.is_empty()) {
        cells[2] = values.join("; ");
    }
    cells.join(" | ")
}

#[test]
fn the_page_has_the_limits_of_the_program() {
    let mut constants = Constants::default();
    constants.read(Path::new(SOURCE));
    let page = fs::read_to_string(PAGE).unwrap();
    let rows: Vec<String> = page.lines().map(|row| renewed(row, &constants)).collect();
    if env::var_os("UPDATE").is_some() {
        return fs::write(PAGE, rows.join("\n") + "\n").unwrap();
    }
    for (row, expected) in page.lines().zip(&rows) {
        assert_eq!(row, expected, "UPDATE=1 cargo test --test repo limits writes the page");
    }
}

/// For these limits the page shows the default of a flag. This ties each constant to that default.
#[test]
fn the_defaults_of_flags_are_the_constants_of_the_library() {
    let mut constants = Constants::default();
    constants.read(Path::new(SOURCE));
    for (flag, constant) in [
        ("--key-bytes-max", "DEFAULT_KEY_BYTES"),
        ("--value-bytes-max", "DEFAULT_VALUE_BYTES"),
        ("--buffers-bytes-max", "DEFAULT_BUFFERS_BYTES"),
        ("--history-bytes", "HISTORY_BYTES_MAX"),
        ("--append-bytes-max", "PEER_BATCH_BYTES_MAX"),
    ] {
        assert_eq!(default(flag), Some(constants.shown(constant)), "{flag}");
    }
}
