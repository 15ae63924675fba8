//! `cltraft why`: what is wrong, as the nodes themselves say it.

use super::status::{ServerReport, login_advice, without_status};
use super::table::line;
use raftkv_util::json::Object;

/// The field that says how many problems there are. The problems follow, the most important first.
const HEALTH: &str = "health";
const WHY: &str = "why_";

/// What one server says.
struct ServerWords<'a> {
    health: &'a str,
    lines: Vec<&'a str>,
}

impl<'a> ServerWords<'a> {
    /// Another version may say nothing.
    fn of(report: &'a ServerReport) -> Result<Self, &'a str> {
        let fields = report.answer.as_ref().map_err(String::as_str)?;
        let health = fields.iter().find(|(name, _)| name == HEALTH);
        let (_, health) = health.ok_or("it does not say how it is")?;
        let lines = fields.iter().filter(|(name, _)| name.starts_with(WHY));
        Ok(ServerWords { health, lines: lines.map(|(_, value)| value.as_str()).collect() })
    }
}

/// Each server, with its lines below it.
pub fn text(reports: &[ServerReport]) -> String {
    let mut text = String::new();
    for report in reports {
        let (health, lines) = match ServerWords::of(report) {
            Ok(words) => (words.health, words.lines),
            Err(reason) => {
                (without_status(reason), [reason].into_iter().chain(login_advice(reason)).collect())
            }
        };
        text.push_str(&(line(&format!("{}: {health}", report.server)) + "\n"));
        lines.iter().for_each(|words| text.push_str(&(line(&format!("  {words}")) + "\n")));
    }
    text
}

pub fn json(reports: &[ServerReport]) -> Object {
    let server = |report: &ServerReport| {
        let object = Object::default().with("server", &report.server);
        match ServerWords::of(report) {
            Ok(ServerWords { health, lines }) => {
                let lines: Vec<String> = lines.into_iter().map(str::to_owned).collect();
                object.with(HEALTH, health).with_all("why", &lines)
            }
            Err(reason) => object.with("error", reason),
        }
    };
    Object::default().with_all("servers", reports.iter().map(server))
}

/// Whether every server answers, and reports no problem.
pub fn is_well(reports: &[ServerReport]) -> bool {
    reports.iter().all(|report| ServerWords::of(report).is_ok_and(|words| words.health == "ok"))
}
